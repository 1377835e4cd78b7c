package render

import (
	"bytes"
	"crypto/sha256"
	_ "embed" // the page's parts
	"encoding/base64"
	"encoding/json"
	"html/template"
	"io"
)

// The template, stylesheet and script of the HTML page. The plan is embedded in the page as JSON.
// The script inserts the plan's strings as text and never as HTML, so they can't inject markup.
var (
	//go:embed page/page.html
	pageText string
	//go:embed page/page.css
	pageStyle string
	//go:embed page/page.js
	pageScript string

	pageTemplate = template.Must(template.New("page").Parse(pageText))
)

// HTML writes a plan as a self-contained page. Its Content-Security-Policy blocks all requests and
// all other scripts. With JavaScript disabled, the page still shows problems and risks.
func HTML(w io.Writer, doc Document, _ Options) error {
	view := pageOf(&doc)
	var data bytes.Buffer
	encoder := json.NewEncoder(&data)
	encoder.SetEscapeHTML(true) // so that "</script>" in the data cannot close the element
	if err := encoder.Encode(view); err != nil {
		return err
	}
	b := &bytes.Buffer{}
	err := pageTemplate.Execute(b, map[string]any{
		"View": view, "StyleHash": hashOf(pageStyle), "ScriptHash": hashOf(pageScript),
		"Style": template.CSS(pageStyle), "Script": template.JS(pageScript), //nolint:gosec // this program's own
		"Data": template.JS(data.String()), //nolint:gosec // JSON with all of HTML's characters escaped
	})
	if err != nil {
		return err
	}
	_, err = w.Write(b.Bytes())
	return err
}

// hashOf returns the Content-Security-Policy hash of a style or script.
func hashOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "sha256-" + base64.StdEncoding.EncodeToString(sum[:])
}
