// Package sops decrypts files with the sops program (https://getsops.io). Its library would add the
// SDK of every cloud to kinstall. The plaintext stays in memory.
package sops

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/kinstall/kinstall/internal/redact"
)

// shortestHidden is the length from which a decrypted value is hidden wherever it appears. SOPS also
// encrypts ordinary words, which a plan must be able to show.
const shortestHidden = 8

// decrypted caches the plaintext of each content, because a decryption may prompt, or call a KMS.
var decrypted sync.Map

// Decrypt returns the plaintext of a file's content, or the content itself if it is not encrypted.
// It declares the encrypted values as secret; see redact.Declare.
func Decrypt(path string, content []byte) ([]byte, error) {
	if !bytes.Contains(content, []byte("ENC[")) {
		return content, nil
	}
	documents := decode(content)
	if len(documents) == 0 || !isEncrypted(documents[0]) {
		return content, nil
	}
	cached, _ := decrypted.Load(string(content))
	if plain, ok := cached.([]byte); ok {
		return bytes.Clone(plain), nil
	}
	path, err := filepath.Abs(path) // so that it is no option
	if err != nil {
		return nil, err
	}
	plain, err := exec.Command("sops", "--decrypt", path).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("sops can't decrypt it: %s", strings.Join(strings.Fields(strings.ReplaceAll(string(failed.Stderr), "|", "")), " "))
	} else if err != nil {
		return nil, errors.New("it is encrypted with SOPS; install the program sops") // not wrapped, because the file exists
	}
	declare(documents, decode(plain))
	decrypted.Store(string(content), plain)
	return bytes.Clone(plain), nil
}

// decode returns the YAML or JSON documents before the first one that is not a map.
func decode(content []byte) (documents []map[string]any) {
	decoder := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(content), 4096)
	for {
		var document map[string]any
		if decoder.Decode(&document) != nil {
			return documents
		}
		if document != nil {
			documents = append(documents, document)
		}
	}
}

// isEncrypted is false for a SopsSecret, which an operator decrypts in the cluster.
func isEncrypted(document map[string]any) bool {
	metadata, _ := document["sops"].(map[string]any)
	return metadata["mac"] != nil && document["kind"] != "SopsSecret"
}

// declare hides the strings that only the plaintext has. The identity of an object stays visible,
// and the data of a Secret is hidden anyway.
func declare(encrypted, plain []map[string]any) {
	public := map[string]bool{}
	for _, document := range encrypted {
		eachString(document, func(s string) { public[s] = true })
	}
	for _, document := range plain {
		if document["kind"] == "Secret" {
			continue
		}
		if document["apiVersion"] != nil {
			metadata, _ := document["metadata"].(map[string]any)
			document["metadata"] = metadata["annotations"]
			delete(document, "apiVersion")
			delete(document, "kind")
		}
		eachString(document, func(s string) {
			if !public[s] && len(s) >= shortestHidden {
				redact.Declare(s)
			}
		})
	}
}

func eachString(value any, visit func(string)) {
	switch value := value.(type) {
	case string:
		visit(value)
	case []any:
		for _, element := range value {
			eachString(element, visit)
		}
	case map[string]any:
		for _, element := range value {
			eachString(element, visit)
		}
	}
}
