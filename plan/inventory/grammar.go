package inventory

import (
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// grammar is a function that validates one string. It returns nil if the string is valid.
type grammar func(s string) *problem

// The function `matching` returns a validator that accepts strings that match the regular
// expression. The error message for an invalid string is that string in quotes, followed by the
// third argument. The hint may be empty.
func matching(pattern string, class *problemClass, what, hint string) grammar {
	form := regexp.MustCompile(pattern)
	return func(s string) *problem {
		if form.MatchString(s) {
			return nil
		}
		f := problemf(class, "%s %s", quote(s), what)
		if hint != "" {
			f.advise("%s", hint)
		}
		return f
	}
}

// The function quote truncates and escapes user input so that it fits on one line.
func quote(s string) string { return strconv.Quote(shortened(s, 80)) }

func quoted(s string) string { return `"` + s + `"` }

var imageReference = matching(`^[a-z0-9]+([.-][a-z0-9]+)*(:[0-9]{1,5})?(/[a-z0-9]+([._-]+[a-z0-9]+)*)+(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127})?(@sha256:[0-9a-f]{64})?$`,
	invalidText, "is not an image reference with a registry, like \"registry.k8s.io/pause:3.10.2\".", "For example, Docker's short name nginx is \"docker.io/library/nginx\".")

var packageName = matching(`^[a-z0-9][a-z0-9+.-]+$`, invalidName, "is not the name of a Debian package.", "Write it like \"docker.io\": lower-case letters, digits, '+', '-' and '.'.")

// anyText accepts one line without invisible characters.
func anyText(s string) *problem {
	if i := strings.IndexFunc(s, unseen); i >= 0 {
		return problemf(invalidText, "%s contains an invisible character (%U).", quote(s), []rune(s[i:])[0])
	}
	return nil
}

// settingText is like anyText, but also accepts newlines and tabs.
func settingText(s string) *problem {
	return anyText(strings.NewReplacer("\n", "", "\t", "").Replace(s))
}

// The function `unseen` reports whether a character is invisible and therefore unsafe in a
// configuration file. YAML parsers reject control characters and noncharacters, and may treat
// Unicode line and paragraph separators as line breaks (YAML 1.2, 5.1). Bidirectional control
// characters change the order in which text is displayed.
func unseen(r rune) bool {
	return unicode.IsControl(r) || unicode.In(r, unicode.Bidi_Control, unicode.Noncharacter_Code_Point, unicode.Zl, unicode.Zp) || r == '\ufeff'
}

var urlPathForm = regexp.MustCompile(`^(/[A-Za-z0-9._~-]+)*/?$`)

// plainURL returns a validator for URLs that have only one of the given schemes, a host, and
// optionally a port and a simple path. Such a URL never needs quoting and can't contain
// credentials.
func plainURL(schemes ...string) grammar {
	return func(s string) *problem {
		u, err := url.Parse(s)
		switch {
		case err != nil:
			return problemf(invalidText, "The value is not a URL.").secret() // omit err: it quotes the URL, which might hold a password
		case u.User != nil:
			return problemf(invalidText, "The URL contains a user name or password.").secret().
				advise("Keep credentials out of the inventory, which is meant for version control.")
		case u.Port() != "" && !isPort(u.Port()):
			return problemf(invalidText, "%s is not a port in %s: expected 1 to 65535.", quote(u.Port()), quote(s))
		case u.String() != s || !slices.Contains(schemes, u.Scheme) || strings.ContainsAny(s, "%?#") || !urlPathForm.MatchString(u.Path) ||
			addressOrName(u.Hostname()) != nil || strings.HasSuffix(u.Host, ":"):
			return problemf(invalidText, "%s is not %s://HOST[:PORT][/PATH].", quote(s), schemes[0]).
				advise("Write it like \"%s://host.example.com:5000\", without a query or a fragment.", schemes[0])
		}
		return nil
	}
}

func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0 && !strings.HasPrefix(s, "0")
}
