// Package spelling suggests corrections for misspelt words.
package spelling

import (
	"slices"
	"strings"

	"github.com/agext/levenshtein"
)

// Words that are longer than this many bytes are not compared.
const longest = 64

// Nearest returns the candidate that word is most likely a misspelling of. If no candidate is
// similar enough, it returns the first candidate that starts with word, or else "". Case is
// ignored. If two candidates are equally similar, the earlier candidate wins.
func Nearest(word string, candidates []string) string {
	if len(word) > longest {
		return ""
	}
	lower := strings.ToLower(word)
	best, limit := "", max(1, len(word)/3)+1
	for _, c := range candidates {
		if len(c) > longest {
			continue
		}
		if n := distance(lower, strings.ToLower(c)); n < limit && n < len(c) {
			best, limit = c, n
		}
	}
	if i := slices.IndexFunc(candidates, func(c string) bool { return strings.HasPrefix(strings.ToLower(c), lower) }); best == "" && i >= 0 && len(word) >= 3 {
		return candidates[i]
	}
	return best
}

// distance returns the Levenshtein distance between two words, adjusted for swapped letters. A swap
// is the most common typo, but Levenshtein counts it as two edits, which is too many for a short
// word to match. The function therefore subtracts one if both words consist of the same letters.
func distance(a, b string) int {
	n := levenshtein.Distance(a, b, nil)
	if n > 1 && len(a) == len(b) && sorted(a) == sorted(b) {
		n--
	}
	return n
}

func sorted(s string) string {
	letters := []rune(s)
	slices.Sort(letters)
	return string(letters)
}
