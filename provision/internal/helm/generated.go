package helm

import (
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kinstall/kinstall/internal/redact"
)

// MarkGenerated compares two renderings of an object. It returns the first rendering, with
// redact.Generated in place of every value that differs. Outside Secrets, a text keeps its other words.
func MarkGenerated(first, second *unstructured.Unstructured) *unstructured.Unstructured {
	marked, _ := markGenerated(first.Object, second.Object, first.GetKind() != "Secret").(map[string]any)
	return &unstructured.Unstructured{Object: marked}
}

func markGenerated(first, second any, byWord bool) any {
	switch a := first.(type) {
	case string:
		if b, ok := second.(string); ok && byWord && a != b {
			return markWords(word.FindAllString(a, -1), word.FindAllString(b, -1))
		}
	case map[string]any:
		if b, ok := second.(map[string]any); ok && len(a) == len(b) {
			marked := make(map[string]any, len(a))
			for key := range a {
				if _, both := b[key]; !both {
					return redact.Generated
				}
				marked[key] = markGenerated(a[key], b[key], byWord)
			}
			return marked
		}
	case []any:
		if b, ok := second.([]any); ok && len(a) == len(b) {
			marked := make([]any, len(a))
			for i := range a {
				marked[i] = markGenerated(a[i], b[i], byWord)
			}
			return marked
		}
	}
	if reflect.DeepEqual(first, second) {
		return first
	}
	return redact.Generated
}

// matches reports whether value is deeply equal to pattern. A text with
// redact.Generated in it is a wildcard that matches any value.
func matches(pattern, value any) bool {
	switch pattern := pattern.(type) {
	case map[string]any:
		other, ok := value.(map[string]any)
		return ok && maps.EqualFunc(pattern, other, matches)
	case []any:
		other, ok := value.([]any)
		return ok && slices.EqualFunc(pattern, other, matches)
	case string:
		return strings.Contains(pattern, redact.Generated) || pattern == value
	}
	return pattern == value
}

// word matches a PEM block, a word or a separator.
var word = regexp.MustCompile(`(?s)-----BEGIN .*?-----END [A-Z ]+-----|[^\s"',;&<>?=]+=*|.`)

// markWords joins the words of a, and replaces those that differ in b. It keeps only the common stretches
// that are too long to be equal by chance, because each rendering must give the same result.
func markWords(a, b []string) string {
	const enough = 6
	var marked []string
	for len(a)+len(b) > 0 {
		n := commonWords(a, b)
		if marked, a, b = append(marked, a[:n]...), a[n:], b[n:]; len(a)+len(b) == 0 {
			break
		}
		marked = append(marked, redact.Generated)
		i, j := resume(a, b, enough)
		a, b = a[i:], b[j:]
	}
	return strings.Join(marked, "")
}

func commonWords(a, b []string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// resume returns the nearest positions from which two texts are equal to their end, for a line, or for enough bytes.
func resume(a, b []string, enough int) (i, j int) {
	const farthest = 200 // words
	for distance := range farthest {
		for i := max(0, distance-len(b)); i <= min(distance, len(a)); i++ {
			j := distance - i
			n := commonWords(a[i:], b[j:])
			if same := strings.Join(a[i:i+n], ""); i+n == len(a) && j+n == len(b) || len(same) >= enough || strings.Count(same, "\n") > 1 {
				return i, j
			}
		}
	}
	return len(a), len(b)
}
