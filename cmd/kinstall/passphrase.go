package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/kinstall/kinstall/plan/inventory"
)

// passphrase returns a function that gets the passphrase of the CA keys. Depending on the flags,
// the function reads a file, reads an environment variable, or prompts on the terminal. No flag
// accepts the passphrase itself.
//
// The environment variable is unset immediately, even if no passphrase is needed, so that child
// processes do not inherit it. Only the apply and recover commands prompt for a new passphrase,
// which the user must type twice.
func (a *app) passphrase(c *cli.Context) passphrase {
	file, variable := c.String("passphrase-file"), c.String("passphrase-env")
	text, err := a.takeSecret(c, "passphrase-env")
	return func(isNew bool) (string, error) {
		switch {
		case isNew && c.Command.Name != "apply" && c.Command.Name != "recover":
			return "", nil
		case file != "" && variable != "":
			return "", usageError("use only one of them", "kinstall %s: -passphrase-file and -passphrase-env can't be used together", c.Command.Name)
		case file != "":
			return secretFrom("-passphrase-file", file)
		case variable != "":
			return text, err
		case a.password == nil:
			return "", usageError("use -passphrase-file FILE or -passphrase-env NAME", "kinstall %s: the CA keys are encrypted with a passphrase, but there is no terminal for the prompt", c.Command.Name)
		}
		if isNew {
			return a.askNewPassphrase("the CA keys")
		}
		return a.password("Passphrase of the CA keys: ")
	}
}

// takeSecret returns the value of the environment variable whose name was passed to the given flag,
// and unsets the variable. It returns "" if the flag is not set.
func (a *app) takeSecret(c *cli.Context, flag string) (string, error) {
	variable := c.String(flag)
	if variable == "" {
		return "", nil
	}
	text := a.getenv(variable)
	if err := os.Unsetenv(variable); err != nil {
		return "", fmt.Errorf("-%s %s: %w", flag, variable, err)
	}
	if text == "" {
		return "", usageError("", "kinstall %s: -%s %s: the environment variable is not set or is empty", c.Command.Name, flag, variable)
	}
	return text, nil
}

// secretFrom returns the first line of a file that contains a secret. It rejects a file that other
// users can access. The flag argument is used only in error messages.
func secretFrom(flag, path string) (string, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o077 != 0 {
		return "", usageError("run chmod 0600 on the file; if other users may have read it, treat the secret as compromised", "%s %s is accessible to other users (mode %04o)", flag, path, info.Mode().Perm())
	}
	text, err := inventory.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	if line = strings.TrimSuffix(line, "\r"); line == "" {
		return "", usageError("", "%s %s begins with an empty line", flag, path)
	}
	return line, nil
}

func (a *app) askNewPassphrase(of string) (string, error) {
	first, err := a.password(fmt.Sprintf("New passphrase for %s: ", of))
	if err != nil {
		return "", err
	}
	if first == "" {
		return "", &exitError{code: exitFailure, err: errors.New("no passphrase was given, nothing was changed")}
	}
	again, err := a.password("Repeat the passphrase: ")
	if err != nil {
		return "", err
	}
	if first != again {
		return "", &exitError{code: exitFailure, err: errors.New("the two passphrases differ, nothing was changed")}
	}
	return first, nil
}

// promptState holds the terminal's previous state while a passphrase prompt is open.
var promptState atomic.Pointer[term.State]

// restoreTerminal takes the terminal out of raw mode if a passphrase prompt is still open.
func restoreTerminal() {
	if before := promptState.Swap(nil); before != nil {
		_ = term.Restore(int(os.Stdin.Fd()), before)
	}
}

// readPassword prompts on standard error and reads from standard input. It uses raw mode, so that
// Ctrl-C arrives as a character and cannot leave the terminal with echo turned off.
func readPassword(prompt string) (string, error) {
	state, err := term.MakeRaw(int(os.Stdin.Fd()))
	if err != nil {
		return "", fmt.Errorf("prompt on the terminal: %w", err)
	}
	promptState.Store(state)
	defer restoreTerminal()
	fmt.Fprint(os.Stderr, "\r\x1b[K") // erase any status line
	text, err := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{os.Stdin, os.Stderr}, "").ReadPassword(prompt)
	if errors.Is(err, io.EOF) {
		return "", &exitError{code: exitInterrupted, err: errors.New("nothing was typed, nothing was changed")}
	}
	return text, err
}
