package schema

import (
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

// Grammar is a function that validates one string. It returns nil if the string is valid.
type Grammar func(s string) *problem.Problem

// Matching returns a validator that accepts strings that match the regular
// expression. The error message for an invalid string is that string in quotes, followed by the
// third argument. The hint may be empty.
func Matching(pattern string, class *problem.Class, what, hint string) Grammar {
	form := regexp.MustCompile(pattern)
	return func(s string) *problem.Problem {
		if form.MatchString(s) {
			return nil
		}
		f := class.New("%s %s", problem.Quote(s), what)
		if hint != "" {
			f.Advise("%s", hint)
		}
		return f
	}
}

// Quoted puts s in quotes without escaping, for defaults and examples.
func Quoted(s string) string { return `"` + s + `"` }

// ImageReference accepts an image name that includes its registry.
var ImageReference = Matching(`^[a-z0-9]+([.-][a-z0-9]+)*(:[0-9]{1,5})?(/[a-z0-9]+([._-]+[a-z0-9]+)*)+(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127})?(@sha256:[0-9a-f]{64})?$`,
	problem.InvalidText, "is not an image reference with a registry, like \"registry.k8s.io/pause:3.10.2\".", "For example, Docker's short name nginx is \"docker.io/library/nginx\".")

// PackageName accepts the name of a distribution package.
var PackageName = Matching(`^[a-z0-9][a-z0-9+.-]+$`, problem.InvalidName, "is not the name of a Debian package.", "Write it like \"docker.io\": lower-case letters, digits, '+', '-' and '.'.")

// AnyText accepts one line without invisible characters.
func AnyText(s string) *problem.Problem {
	if i := strings.IndexFunc(s, unseen); i >= 0 {
		return problem.InvalidText.New("%s contains an invisible character (%U).", problem.Quote(s), []rune(s[i:])[0])
	}
	return nil
}

// SettingText is like AnyText, but also accepts newlines and tabs.
func SettingText(s string) *problem.Problem {
	return AnyText(strings.NewReplacer("\n", "", "\t", "").Replace(s))
}

// unseen reports whether a character is invisible and therefore unsafe in a
// configuration file. YAML parsers reject control characters and noncharacters, and may treat
// Unicode line and paragraph separators as line breaks (YAML 1.2, 5.1). Bidirectional control
// characters change the order in which text is displayed.
func unseen(r rune) bool {
	return unicode.IsControl(r) || unicode.In(r, unicode.Bidi_Control, unicode.Noncharacter_Code_Point, unicode.Zl, unicode.Zp) || r == '\ufeff'
}

var urlPathForm = regexp.MustCompile(`^(/[A-Za-z0-9._~-]+)*/?$`)

// PlainURL returns a validator for URLs that have only one of the given schemes, a host, and
// optionally a port and a simple path. Such a URL never needs quoting and can't contain
// credentials.
func PlainURL(schemes ...string) Grammar {
	return func(s string) *problem.Problem {
		u, err := url.Parse(s)
		switch {
		case err != nil:
			return problem.InvalidText.New("The value is not a URL.").Secret() // omit err: it quotes the URL, which might hold a password
		case u.User != nil:
			return problem.InvalidText.New("The URL contains a user name or password.").Secret().
				Advise("Keep credentials out of the inventory, which is meant for version control.")
		case u.Port() != "" && !IsPort(u.Port()):
			return problem.InvalidText.New("%s is not a port in %s: expected 1 to 65535.", problem.Quote(u.Port()), problem.Quote(s))
		case u.String() != s || !slices.Contains(schemes, u.Scheme) || strings.ContainsAny(s, "%?#") || !urlPathForm.MatchString(u.Path) ||
			AddressOrName(u.Hostname()) != nil || strings.HasSuffix(u.Host, ":"):
			return problem.InvalidText.New("%s is not %s://HOST[:PORT][/PATH].", problem.Quote(s), schemes[0]).
				Advise("Write it like \"%s://host.example.com:5000\", without a query or a fragment.", schemes[0])
		}
		return nil
	}
}

// IsPort reports whether s is a port number without leading zeros.
func IsPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0 && !strings.HasPrefix(s, "0")
}
