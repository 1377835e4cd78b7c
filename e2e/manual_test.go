package e2e

import (
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The method example returns the first code block of a docs page that contains the given text. It
// also writes the page's example files next to the inventory. An example file is a code block whose
// first line is a comment with its path, such as "# steps/NAME".
func (w *world) example(t *testing.T, page, words string) string {
	t.Helper()
	manual, err := os.ReadFile("../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	found := ""
	for _, block := range regexp.MustCompile("(?s)```[a-z]+\n(.*?)```").FindAllStringSubmatch(string(manual), -1) {
		if file := regexp.MustCompile(`^# (steps/[\w.-]+)`).FindStringSubmatch(block[1]); file != nil {
			w.put(t, file[1], []byte(block[1]), 0o600)
		} else if found == "" && strings.Contains(block[1], words) {
			found = "\n" + block[1]
		}
	}
	if found == "" {
		t.Fatalf("docs/%s has no example with %q", page, words)
	}
	return found
}

// The method "with" adds blocks to the inventory, applies them, and calls works() to check the
// result. It then removes the blocks and applies again.
func (w *world) with(t *testing.T, blocks string, works func()) {
	t.Helper()
	w.edit(t, routesBlock, routesBlock+"\n"+blocks)
	w.apply(t)
	works()
	w.unchanged(t)
	w.edit(t, blocks, "")
	w.apply(t)
	w.unchanged(t)
}

// The method request sends an HTTP request in the lab over a new connection, without verifying
// certificates. On failure, it returns an empty response and the error message.
func (w *world) request(t *testing.T, method, url, body string) (*http.Response, string) {
	t.Helper()
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DialContext: w.lab.DialContext, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	response, err := client.Do(request)
	if err != nil {
		return &http.Response{}, err.Error()
	}
	defer response.Body.Close()
	said, _ := io.ReadAll(response.Body)
	return response, string(said)
}

// The method answers waits until the page at the URL contains the given text.
func (w *world) answers(t *testing.T, url, words string) {
	t.Helper()
	eventually(t, 2*time.Minute, url+" says "+words, func() string {
		if response, said := w.request(t, http.MethodGet, url, ""); !strings.Contains(said, words) {
			return response.Status + ": " + said
		}
		return ""
	})
}
