package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// The page method shows text through $PAGER or less, as git does. By default it sets LESS=FRX, so
// that less exits at once if the text fits on one screen. The text goes directly to standard output
// if the argument "wanted" is false, or if there is no terminal or no pager.
func (a *app) page(text []byte, wanted bool) error {
	pager := a.pager()
	if !wanted || pager == "" {
		_, err := a.out.Write(text)
		return err
	}
	cmd := exec.Command("sh", "-c", pager)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(text), a.out, a.err
	cmd.Env = append([]string{}, a.environ...)
	if a.getenv("LESS") == "" {
		cmd.Env = append(cmd.Env, "LESS=FRX")
	}
	defer a.enter(paging)()
	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && exit.ExitCode() == notFound:
		fmt.Fprintf(a.err, "The pager %s was not found; -no-pager prints without one.\n", pager)
		_, err = io.Copy(a.out, bytes.NewReader(text))
		return err
	case errors.As(err, &exit): // the user quit the pager
		return nil
	}
	return err
}

// notFound is the exit code of a shell that does not find a command.
const notFound = 127

// pager returns the pager command, or "" for none.
func (a *app) pager() string {
	if !a.outTerminal || a.getenv("TERM") == "dumb" {
		return ""
	}
	for _, entry := range a.environ {
		if entry == "PAGER=" {
			return "" // PAGER set to "" disables paging; an unset PAGER selects less
		}
	}
	switch pager := strings.TrimSpace(a.getenv("PAGER")); pager {
	case "":
		if _, err := exec.LookPath("less"); err != nil {
			return ""
		}
		return "less"
	case "cat":
		return ""
	default:
		return pager
	}
}
