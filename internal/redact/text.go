package redact

import (
	"regexp"
	"slices"
	"strings"
)

// shapes match credentials that are recognizable without a name. The first group is the credential.
// A shape is tried only if the text contains one of its clues, because most texts contain none.
var shapes = []struct {
	clues   string
	pattern *regexp.Regexp
}{
	{"PRIVATE", regexp.MustCompile(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----.*?(?:-----END [A-Z ]+-----|$))`)},
	{"@", regexp.MustCompile(`://[^\s/@:]*:((?:[^\s/]+|\d*[^\s\d/]\S*?))@`)}, // a password, but not the port before a path with a digest
	{"@", regexp.MustCompile(`://([^\s/@:]{8,})@`)},
	{"@tcp(", regexp.MustCompile(`\w:(\S+)@tcp\(`)},
	{"curl", regexp.MustCompile(`curl .*(?:-u|--user)[ =]?["']?[^\s:]+:([^\s"']+)`)},
	{"earer asic", regexp.MustCompile(`(?:[Bb]earer|Basic) ([\w.~+/=-]*[A-Z\d][\w.~+/=-]{5,}|[\w.~+/=-]{5,}[A-Z\d][\w.~+/=-]*)`)},
	{"Authorization", regexp.MustCompile(`Authorization: *[A-Z][\w-]* +([\w.~+/=-]{6,})`)},
	{"eyJ", regexp.MustCompile(`(eyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*)`)},
	{"LS0tLS1CRUdJTi", regexp.MustCompile(`(LS0tLS1CRUdJTi(?:BQUklW|BSU0Eg|BFQyBQ|BPUEVO)[\w+/=]+)`)}, // a private key in base64
	{"$2 $5$ $6$ $apr1$ $argon2", regexp.MustCompile(`(\$(?:2[aby]|5|6|apr1|argon2id?)\$[\w./$=,+]{16,})`)},
	{"gh github_pat glpat- xox AKIA sk- sk_ hvs. AGE-SECRET", regexp.MustCompile(
		`\b((?:gh[pousr]_|github_pat_|glpat-|xox[a-z]-|AKIA|sk_live_|hvs\.|AGE-SECRET-KEY-)[\w-]{16,}|sk-[\w-]{32,})`)},
	{"hook", regexp.MustCompile(`(?:hooks\.slack\.com/services|/api/webhooks|\.office\.com/webhook\w*)/([^\s"']+)`)},
}

const quotedValue = `\\"(?:[^\\]|\\[^"])*\\"|"(?:[^"\\]|\\.)*"|'[^']*'`

var (
	// assignment matches a name and its separator: NAME=, "NAME":, --NAME followed by a space or by
	// the next element of a list, and <NAME>.
	assignment = regexp.MustCompile(`([\w.-]+)\\?["']?(\s*=\s*|:[ \t]*)|(--[\w.-]+)(\\?["'],\s*| +)|<([\w.-]+)(>)`)
	valueAt    = regexp.MustCompile(`^(?:` + quotedValue + `|["']?[^\s"'<]+)`)
	// variable matches a variable on one line: {name: NAME, value: VALUE}.
	variable = regexp.MustCompile(`(?i)\bname\\?"?:\s*\\?["']?([\w.-]+)\\?["']?,?\s*\\?"?value\\?"?:\s*(` + quotedValue + `|[^\s,}\]]+)`)
	// setting matches a line of a file that begins with a name: its indentation, the name, the
	// separator and the value.
	setting = regexp.MustCompile(`^(\s*(?:- +)*)(?:export +|#+ *)?["']?([\w./-]+)["']?(\s*=\s*|:(?:\s+|$))(.*?)\s*[,;\\]?\s*$`)
	// directive matches a line with only a name and a value, as in "requirepass VALUE".
	directive = regexp.MustCompile(`^\s*([A-Za-z][\w.-]*)\s+(` + quotedValue + `|[^\s{]+?);?\s*$`)
	// shellVariable matches an assignment in a script, and shellWord a value up to any command in it.
	shellVariable = regexp.MustCompile(`^\s*(?:export +)?\w+=`)
	shellWord     = regexp.MustCompile(`^(?:'[^']*'|"(?:[^"$\x60\\]|\\.|\$[^("])*\$?"|[^\s"';|$\x60&]|\$[^(\s]|&\w)*`)
	// headerTable matches the start of a TOML table of HTTP headers.
	headerTable = regexp.MustCompile(`^\[.*\.headers?\]$`)
	element     = regexp.MustCompile(`^(\s*)- +(.+?)\s*$`)
)

// nameClues has a part of each word that marks a credential.
var nameClues = slices.Concat(credentialEndings, finalWords)

func containsAny(text string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// quoted hides a value and keeps the quotes around it.
func (h hider) quoted(name, value string, v verdict) string {
	for _, quote := range []string{`\"`, `"`, `'`} {
		if inner, ok := strings.CutPrefix(value, quote); ok && strings.HasSuffix(inner, quote) {
			return quote + h.hide(name, strings.TrimSuffix(inner, quote), v) + quote
		}
	}
	return h.hide(name, value, v)
}

// replace replaces one group of each match of a pattern. The function gets all groups.
func replace(text string, pattern *regexp.Regexp, group int, with func(groups []string) string) string {
	for _, at := range slices.Backward(pattern.FindAllStringSubmatchIndex(text, -1)) {
		groups := make([]string, group+1)
		for i := range groups {
			groups[i] = text[at[2*i]:at[2*i+1]]
		}
		text = text[:at[2*group]] + with(groups) + text[at[2*group+1]:]
	}
	return text
}

func (h hider) shapes(text string) string {
	for _, shape := range shapes {
		if containsAny(text, strings.Fields(shape.clues)) {
			text = replace(text, shape.pattern, 1, func(groups []string) string {
				if noValue.MatchString(groups[1]) {
					return groups[1]
				}
				return h.hide(shape.clues, groups[1], secret)
			})
		}
	}
	return text
}

// assignments hides the values that follow the name of a credential anywhere in a text. If prose is
// true, the text is a message, in which a name may also be followed by a sentence.
func (h hider) assignments(text string, prose bool) string {
	lower := strings.ToLower(text)
	if strings.Contains(lower, "value") {
		text = replace(text, variable, 2, func(groups []string) string {
			if v := judgeVariable(groups[1], strings.ReplaceAll(groups[2], `\"`, "")); v != public {
				return h.quoted(groups[1], groups[2], v)
			}
			return groups[2]
		})
	}
	if !containsAny(lower, nameClues) {
		return text
	}
	var done strings.Builder
	for {
		at := assignment.FindStringSubmatchIndex(text)
		if at == nil {
			return done.String() + text
		}
		groups := slices.DeleteFunc(at[2:], func(i int) bool { return i < 0 })
		name, separator, rest := text[groups[0]:groups[1]], text[groups[2]:groups[3]], text[at[1]:]
		isPath := groups[0] > 0 && text[groups[0]-1] == '/'
		done.WriteString(text[:at[1]])
		text = rest
		v := judgeName(name)
		if v == public {
			continue
		}
		value := valueAt.FindString(rest)
		if word := shellWord.FindString(rest); h.script && separator == "=" && (word != "" || strings.Contains(value, "$(") || strings.Contains(value, "`")) {
			value = word
		}
		if separator[0] == ':' || separator[0] == '=' && strings.HasPrefix(separator, "= ") {
			value = strings.TrimRight(value, ",}])")
		}
		switch bare := strings.Trim(value, `\"'`); {
		case classify("", name, bare) == public, name == "key" && separator[0] == ':', strings.HasPrefix(value, "{"),
			strings.HasPrefix(value, Sensitive[:len(Sensitive)-1]), strings.HasPrefix(rest, Generated):
		case strings.HasPrefix(name, "--") && !strings.Contains(separator, "=") && strings.HasPrefix(bare, "-"): // the next flag
		case bare == value && separator == ":" && !strings.Contains(done.String(), "map["): // an ID or a reference, such as KIND:NAME
		case bare == value && prose && !strings.Contains(separator, "=") && (isPath || isSentence(rest, value)):
		default:
			done.WriteString(h.quoted(name, value, v))
			text = rest[len(value):]
		}
	}
}

// isSentence reports whether the first word of a text is more likely a part of a message than a
// credential, as in "read token: permission denied".
func isSentence(text, word string) bool {
	const shortestAlone = 6
	return len(word) < shortestAlone || strings.HasSuffix(word, ":") || strings.HasPrefix(text[len(word):], " ") && !strings.ContainsAny(word, "0123456789")
}

// A level is a setting of a file that the following, further indented lines belong to.
type level struct {
	indent int
	name   string
	hidden verdict // not public if the setting's value is hidden, and so are its continuation lines
}

// file hides the credentials in a configuration file or script. It follows the indentation, so that
// it understands the common forms of YAML, JSON, TOML and INI without a parser for each. A parser
// could not keep the file's formatting, and fails on a damaged file.
func (h hider) file(content string) string {
	content = h.shapes(content)
	lower := strings.ToLower(content)
	if !containsAny(lower, nameClues) && !containsAny(lower, opaqueParents) && !strings.Contains(lower, "value") {
		return content
	}
	lines := strings.Split(content, "\n")
	open := []level{{indent: -1}}
	var previous string // the name in the previous "name:" line, or the previous element of a list
	for i, line := range lines {
		text := strings.TrimLeft(line, " \t")
		if text == "" {
			continue
		}
		indent := len(line) - len(text)
		if strings.HasPrefix(text, "- ") {
			indent++ // a list may have the indentation of its name
		}
		for open[len(open)-1].indent >= indent {
			open = open[:len(open)-1]
		}
		if text[0] == '[' {
			open[0].name = strings.TrimSuffix(headerTable.FindString(text), "]")
		}
		parent := open[len(open)-1]
		if parent.hidden != public {
			lines[i] = line[:len(line)-len(text)] + h.hide(parent.name, text, parent.hidden)
			continue
		}
		if (parent.name == "data" || parent.name == "stringData") && strings.Contains(content, "kind: Secret") {
			parent.name = "secrets"
		}
		name, v, start, end := "", public, 0, 0
		if at := setting.FindStringSubmatchIndex(line); at != nil && (!h.script || !shellVariable.MatchString(line)) {
			name, start, end = line[at[4]:at[5]], at[8], at[9]
			value := line[start:end]
			switch v = classify(parent.name, name, value); {
			case name == "name":
				previous = strings.Trim(value, `"'`)
			case strings.HasPrefix(value, "{"), value == "[", strings.HasPrefix(value, "[{"):
				v = public
			case name == "value" && (v != public || IsSecretName(previous)):
				name, v = previous, judgeVariable(previous, value)
			}
			open = append(open, level{at[3], name, v})
			if v != public && strings.Trim(value, `|>+-"'`) == "" { // the value is on the following lines
				continue
			}
		} else if at := element.FindStringSubmatchIndex(line); at != nil {
			start, end = at[4], at[5]
			name, v = judgeElement(parent.name, previous, line[start:end])
			previous = strings.Trim(line[start:end], `"'`)
		} else if at := directive.FindStringSubmatchIndex(line); at != nil && strings.Contains(content, "\n") {
			name, start, end = line[at[2]:at[3]], at[4], at[5]
			v = classify("", name, line[start:end])
		}
		if v == public {
			lines[i] = h.assignments(line, false)
		} else {
			lines[i] = line[:start] + h.quoted(name, line[start:end], v) + line[end:]
		}
	}
	return strings.Join(lines, "\n")
}

// judgeElement judges an element of a list by the list's name, or by the previous element if that
// is a flag. It also returns the name that it used.
func judgeElement(list, previous, value string) (string, verdict) {
	if strings.HasPrefix(previous, "-") && !strings.ContainsAny(previous, "= ") && !strings.HasPrefix(strings.Trim(value, `"'`), "-") {
		return previous, classify("", previous, value)
	}
	if strings.HasPrefix(value, "{") || strings.Contains(strings.ToLower(list), "pull") {
		return list, public
	}
	return list, classify(list, list, value)
}
