package terminal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/term"

	"github.com/kinstall/kinstall/cmd/internal/exit"
)

// promptState holds the terminal's previous state while a passphrase prompt is open.
var promptState atomic.Pointer[term.State]

// Restore takes the terminal out of raw mode if a passphrase prompt is still open.
func Restore() {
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
	defer Restore()
	fmt.Fprint(os.Stderr, "\r\x1b[K") // erase any status line
	text, err := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{os.Stdin, os.Stderr}, "").ReadPassword(prompt)
	if errors.Is(err, io.EOF) {
		return "", &exit.Error{Code: exit.Interrupted, Err: errors.New("nothing was typed, nothing was changed")}
	}
	return text, err
}
