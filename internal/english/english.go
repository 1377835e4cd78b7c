// Package english makes nouns and verbs in messages agree with a number.
package english

import "fmt"

// Count formats a number with a noun that has a regular plural: "1 host", "2 hosts".
func Count(n int, noun string) string { return Agree(n, noun, noun+"s") }

// Agree formats a number with the words that follow it: "1 is", "2 are".
func Agree(n int, one, many string) string {
	if n == 1 {
		many = one
	}
	return fmt.Sprintf("%d %s", n, many)
}
