package redact

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// A verdict says whether a value is a secret.
type verdict int

const (
	public verdict = iota
	// unsure values are hidden where they stand. They are not searched for elsewhere, because an
	// ordinary word would then disappear from every message.
	unsure
	secret
)

// IsSecret reports whether a setting may hold a credential. The path has the names of the enclosing
// settings, followed by the setting's own name.
func IsSecret(value string, path ...string) bool {
	path = append([]string{"", ""}, path...)
	return classify(path[len(path)-2], path[len(path)-1], value) != public || Set(nil).File(value) != value
}

// IsSecretName reports whether the name of a setting suggests a credential.
func IsSecretName(name string) bool { return judgeName(name) != public }

// HasPrivateKey reports whether a file contains a private key, in PEM format or in a kubeconfig.
func HasPrivateKey(content string) bool {
	return strings.Contains(content, "PRIVATE KEY-----") || strings.Contains(content, "client-key-data")
}

var (
	// credentialEndings mark a credential at the end of any word of a name, as in PGPASSWORD.
	credentialEndings = strings.Fields(`password passwd passphrase pass pwd secret token credential cred cookie psk dsn salt
		apikey accesskey secretkey privatekey authkey`)
	// finalWords mark a credential only as the last word: "auth" does, "auth-mode" does not.
	finalWords = strings.Fields("key auth authorization masterauth bearer pin sig signature")
	// encodings may follow a final word, as in client-key-data.
	encodings = strings.Fields("data base64 b64 pem hex value json content string")
	// references end the name of a setting that describes a credential but does not contain it.
	references = strings.Fields(`name names namespace namespaces ref refs file files filename path paths dir directory url uri endpoint host port
		ttl timeout expiration expiry duration interval period seconds days length size count limit retries type types kind mode method policy
		provider algorithm version format class store issuer audience audiences description selector user username effect operator`)
	// notCredentials are the endings of names that only look like the name of a credential.
	notCredentials = []string{
		"proxy pass", "fastcgi pass", "grpc pass", "bypass", "pull secret", "pull secrets", "initial cluster token",
		"topology key", "label key", "public key", "annotation key", "taint key",
	}
	// The children of these settings select or label things.
	selectors = strings.Fields("ref selector expressions fields tolerations taints items requirements labels")
	// The children of these settings often hold credentials under names that don't show it.
	opaqueParents = strings.Fields("env envs environment vars header headers credentials secrets passwords tokens")
)

// words splits a name such as dbPassword, DB_PASSWORD or --db-password into lower-case words.
func words(name string) []string {
	var spaced strings.Builder
	runes := []rune(name)
	for i, r := range runes {
		startsWord := i > 0 && unicode.IsUpper(r) &&
			(!unicode.IsUpper(runes[i-1]) || i+1 < len(runes) && unicode.IsLower(runes[i+1]))
		if startsWord {
			spaced.WriteByte(' ')
		}
		spaced.WriteRune(unicode.ToLower(r))
	}
	return strings.FieldsFunc(spaced.String(), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

func lastWord(name string) string {
	all := append([]string{""}, words(name)...)
	return all[len(all)-1]
}

func isCredentialWord(word string) bool {
	word = strings.TrimRight(word, "0123456789")
	return slices.ContainsFunc(credentialEndings, func(ending string) bool {
		return strings.HasSuffix(word, ending) || ending != "pass" && strings.HasSuffix(word, ending+"s")
	})
}

func judgeName(name string) verdict {
	all := words(name)
	if len(all) > 1 && slices.Contains(encodings, all[len(all)-1]) {
		all = all[:len(all)-1]
	}
	if len(all) == 0 {
		return public
	}
	last := all[len(all)-1]
	if !slices.Contains(finalWords, strings.TrimRight(last, "0123456789")) && !slices.ContainsFunc(all, isCredentialWord) {
		return public
	}
	joined := strings.Join(all, " ")
	switch {
	case slices.Contains(references, last), slices.Contains(all, "existing"),
		slices.ContainsFunc(notCredentials, func(ending string) bool { return strings.HasSuffix(joined, ending) }):
		return public
	case joined == "key", !isCredentialWord(last) && !slices.Contains(finalWords, last):
		return unsure
	}
	return secret
}

var (
	// noValue matches values that are no secret under any name: switches, variables, and paths below
	// the usual directories.
	noValue = regexp.MustCompile(`^((?i:true|false|yes|no|on|off|null|none|~|\{\}|\[\])?|\(sensitive.*|\(known after apply\)|\$[A-Z_]+|\$\(\w+\)|\$\{\w+\}|\{\{.*\}\}|` +
		`/(etc|var|run|usr|opt|srv|home|root|tmp|mnt|dev|proc|sys|host|data|config|certs?|secrets?)(/[\w.@*-]*)*)$`)
	// plainValue matches the values of environment variables that are evidently settings: small
	// numbers, durations, sizes, log levels, and URLs without a path.
	plainValue = regexp.MustCompile(`^(-?\d{1,5}(\.\d+)?([a-zA-Z%]{1,3}(\d+[a-z]{1,2})*)?|(?i:trace|debug|info|warn|warning|error|json|text|auto)|https?://[\w.-]+(:\d+)?/?)$`)
	hostName   = regexp.MustCompile(`^[a-z0-9-]+(\.[a-z0-9-]+)+$`)
	// qualifiedName matches the key of a label or taint.
	qualifiedName = regexp.MustCompile(`^[a-z0-9-]+(\.[a-z0-9-]+)+/[a-z][\w.-]*$`)
)

// classify judges a value by its name and by the name of the setting that contains it.
func classify(parent, name, value string) verdict {
	v, around := judgeName(name), lastWord(parent)
	value = strings.Trim(value, `"' `)
	if v == public && slices.Contains(opaqueParents, around) && !slices.Contains(references, lastWord(name)) {
		v = judgeVariable(name, value)
	}
	if v == public || noValue.MatchString(value) || qualifiedName.MatchString(value) ||
		slices.Contains(selectors, around) && (v == unsure || around == "labels") {
		return public
	}
	return v
}

// judgeVariable judges the value of an environment variable. Such values are often credentials
// whatever their names are, so only evident settings are public.
func judgeVariable(name, value string) verdict {
	value = strings.Trim(value, `"' `)
	if noValue.MatchString(value) {
		return public
	}
	if v := judgeName(name); v != public {
		return v
	}
	_, notAddress := netip.ParseAddr(value)
	_, notPrefix := netip.ParsePrefix(value)
	if notAddress == nil || notPrefix == nil || plainValue.MatchString(value) || lastWord(name) == "host" && hostName.MatchString(value) {
		return public
	}
	return unsure
}
