package redact

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func secret(annotation string, data map[string]any) map[string]any {
	return map[string]any{"apiVersion": "v1", "kind": "Secret", "data": data,
		"metadata": map[string]any{"name": "login", "annotations": map[string]any{"copy": annotation, "helm.sh/hook": "test"}}}
}

func TestSecretChange(t *testing.T) {
	old := secret("old", map[string]any{"same": "c2FtZQ==", "other": "b2xk", "gone": "eA=="})
	changed := secret("new", map[string]any{"same": "c2FtZQ==", "other": "bmV3", "token": Generated})
	shownOld, shownChanged := SecretChange(old, changed)
	want := []map[string]any{
		secret(before, map[string]any{"same": Sensitive, "other": before, "gone": Sensitive}),
		secret(after, map[string]any{"same": Sensitive, "other": after, "token": Generated}),
	}
	if diff := cmp.Diff(want, []map[string]any{shownOld, shownChanged}); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(secret("old", map[string]any{"same": "c2FtZQ==", "other": "b2xk", "gone": "eA=="}), old); diff != "" {
		t.Errorf("the argument was modified:\n%s", diff)
	}
}

func TestCredentialsInOtherObjects(t *testing.T) {
	set := Set{}
	set.AddCredentials(map[string]any{
		"auth":     map[string]any{"adminPassword": "correct-horse", "existingSecret": "login", "user": "shopkeeper", "token": "abcd"},
		"extraEnv": []any{map[string]any{"name": "API_KEY", "value": "battery-staple"}},
	})
	got := set.Object(map[string]any{"url": "db://shopkeeper:correct-horse@db", "args": []any{"battery-staple", "login", "abcd", "abcde", int64(3)}})
	want := map[string]any{"url": "db://shopkeeper:(sensitive)@db", "args": []any{Sensitive, "login", Sensitive, "abcde", int64(3)}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestErrorsThatQuoteASecret(t *testing.T) {
	set := Set{}
	set.AddSecret(map[string]any{"apiVersion": "v1", "kind": "Secret", "data": map[string]any{"a": "aHVudGVyMg=="}, "stringData": map[string]any{"b": "two\nlines", "pin": 98765432.0}})
	err := set.Error(fmt.Errorf("denied hunter2, aHVudGVyMg==, %q, 98765432 and %v: %w", "two\nlines", 98765432.0, io.EOF))
	if want := `denied (sensitive), (sensitive), "(sensitive)", (sensitive) and (sensitive): EOF`; err.Error() != want || !errors.Is(err, io.EOF) {
		t.Errorf("error %q, want %q", err, want)
	}
}
