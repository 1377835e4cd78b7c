// Pause is the program of the pod sandbox image: it holds a pod's namespaces
// open and, being process 1 where a pod shares its process namespace, reaps
// what the pod's containers leave behind.
//
// It ends with status 0 on SIGINT or SIGTERM, the signals the kubelet and a
// terminal send.
package main

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "-v" { // kubeadm's health check runs this as a Job
		return
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGCHLD)
	for s := range signals {
		if s != syscall.SIGCHLD {
			return
		}
		reap()
	}
}

// reap collects every child that has ended. One SIGCHLD may stand for many.
func reap() {
	for {
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil || pid <= 0 {
			return
		}
	}
}
