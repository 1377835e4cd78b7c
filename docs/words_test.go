package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// allowedWords matches the exceptions to words.txt: places where a forbidden word can't be
// replaced.
var allowedWords = regexp.MustCompile(strings.Join([]string{
	`(?i:certificate[ -]authorit(y|ies))`,
	`Authorit(y|ies)`,                                 // exported Go names
	"[\"`/:.]authorit(y|ies)|authorit(y|ies)[\"`:-]",  // step IDs and quoted attribute names
	`authorities +=|Set authorities|kind authorities`, // the attribute of a signer block
	`@cert-authority|unknown authority`,               // a keyword of OpenSSH and an error message of Go
	`is started anew`,                                 // text in a script on the hosts; editing it would cause a change in every cluster
}, "|"))

// TestWords checks that the documentation, the examples and the source use none of the forbidden
// words in words.txt.
func TestWords(t *testing.T) {
	list, err := os.ReadFile("words.txt")
	if err != nil {
		t.Fatal(err)
	}
	var patterns []string
	for line := range strings.Lines(string(list)) {
		if pattern, _, found := strings.Cut(line, " => "); found && !strings.HasPrefix(line, "#") {
			patterns = append(patterns, pattern)
		}
	}
	avoided := regexp.MustCompile(`(?i)\b(` + strings.Join(patterns, "|") + `)\b`)
	err = filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || entry.Name() == ".git"):
			return filepath.SkipDir
		case strings.HasSuffix(path, "_test.go") || !slices.Contains([]string{".md", ".go", ".sh", ".hcl", ".yaml", ".js"}, filepath.Ext(path)):
			return nil
		}
		text, err := os.ReadFile(path)
		for i, line := range strings.Split(string(text), "\n") {
			if !avoided.MatchString(line) {
				continue
			}
			if word := avoided.FindString(allowedWords.ReplaceAllString(line, " ")); word != "" {
				t.Errorf("%s:%d: avoid %q; docs/words.txt has the term to use", path, i+1, word)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
