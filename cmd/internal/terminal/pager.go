package terminal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// Page shows text through $PAGER or less, as git does. By default it sets LESS=FRX, so
// that less exits at once if the text fits on one screen. The text goes directly to standard output
// if the argument "wanted" is false, or if there is no terminal or no pager. Page calls
// "started" before the pager runs, and its result afterwards.
func (c Console) Page(text []byte, wanted bool, started func() (ended func())) error {
	pager := c.pager()
	if !wanted || pager == "" {
		_, err := c.Out.Write(text)
		return err
	}
	cmd := exec.Command("sh", "-c", pager)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(text), c.Out, c.Err
	cmd.Env = append([]string{}, c.Environ...)
	if c.Getenv("LESS") == "" {
		cmd.Env = append(cmd.Env, "LESS=FRX")
	}
	defer started()()
	err := cmd.Run()
	var failed *exec.ExitError
	switch {
	case errors.As(err, &failed) && failed.ExitCode() == notFound:
		fmt.Fprintf(c.Err, "The pager %s was not found; -no-pager prints without one.\n", pager)
		_, err = io.Copy(c.Out, bytes.NewReader(text))
		return err
	case errors.As(err, &failed): // the user quit the pager
		return nil
	}
	return err
}

// notFound is the exit code of a shell that does not find a command.
const notFound = 127

// pager returns the pager command, or "" for none.
func (c Console) pager() string {
	if !c.OutTerminal || c.Getenv("TERM") == "dumb" {
		return ""
	}
	for _, entry := range c.Environ {
		if entry == "PAGER=" {
			return "" // PAGER set to "" disables paging; an unset PAGER selects less
		}
	}
	switch pager := strings.TrimSpace(c.Getenv("PAGER")); pager {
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
