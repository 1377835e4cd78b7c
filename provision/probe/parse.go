package probe

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/clean"
	"github.com/kinstall/kinstall/plan/fact"
)

// An AnswerError reports that a host could not answer one query.
type AnswerError struct {
	About   string // the query, such as "file /etc/hosts" or "host listen"
	Message string // the host's error message, or why the answer is invalid
}

func (e *AnswerError) Error() string { return e.About + ": " + e.Message }

// Parse parses the output of a probe script. The queries must be the same as those passed to
// Script. The error joins one *AnswerError for each failed query. It wraps ErrIncomplete if the
// output as a whole is malformed.
func Parse(output []byte, queries []fact.Query) (fact.Set, error) {
	answers, err := readFrames(output)
	if err != nil {
		return fact.Set{}, err
	}
	p := parser{answers: answers, used: map[string]bool{}}
	host := p.host()
	set := fact.NewSet(host)
	p.networkProbes(&set, queries)
	p.readDenials()
	var units, packages []fact.Query
	var routes, images bool
	var tables map[string][]route
	for i, q := range queries {
		about := string(q.Kind) + " " + q.Name
		switch q.Kind {
		case fact.KindFile:
			p.put(set, q, about, strconv.Itoa(i), func(text []byte) (any, error) { return parseFile(text, q) })
		case fact.KindSysctl, fact.KindKeyring:
			p.put(set, q, about, strconv.Itoa(i), parseSysctl)
		case fact.KindModule, fact.KindFirewall:
			p.put(set, q, about, strconv.Itoa(i), parsePresence)
		case fact.KindSwitch:
			p.put(set, q, about, strconv.Itoa(i), parseSwitch)
		case fact.KindEtcdData:
			p.put(set, q, about, strconv.Itoa(i), parseEtcdData)
		case fact.KindCondition:
			p.put(set, q, about, strconv.Itoa(i), parseCondition)
		case fact.KindCertificates:
			p.put(set, q, about, strconv.Itoa(i), parseCertificates)
		case fact.KindRoutes:
			p.put(set, q, about, strconv.Itoa(i), parseRouteTable)
		case fact.KindUnit:
			units = append(units, q)
		case fact.KindStaticPod:
			p.put(set, q, about, strconv.Itoa(i), func(text []byte) (any, error) { return p.staticPod(q.Name, text, host) })
		case fact.KindPackage:
			packages = append(packages, q)
		case fact.KindRoute:
			routes = true
		case fact.KindImage:
			images = true
		case fact.KindPath, fact.KindNeighbor, fact.KindPodView:
			// networkProbes has already parsed the answers to these queries.
		case fact.KindDockerImage:
			p.put(set, q, about, strconv.Itoa(i), parseDockerImage)
		default:
			p.fail(about, "a host can't answer this kind of query")
		}
	}
	if len(units) > 0 {
		p.units(set, units)
	}
	if len(packages) > 0 {
		p.packages(set, packages, &host)
	}
	if routes {
		tables = map[string][]route{}
		for _, q := range queries {
			if q.Kind == fact.KindRoute {
				p.route(set, q, tables)
			}
		}
	}
	if images {
		p.images(set, queries)
	}
	for label := range answers {
		if !p.used[label] {
			p.fail("answer "+label, "was not requested")
		}
	}
	if more := p.wrong - len(p.errs); more > 0 {
		p.errs = append(p.errs, fmt.Errorf("and %s invalid", english.Agree(more, "more answer is", "more answers are")))
	}
	if len(p.errs) > 0 {
		return fact.Set{}, errors.Join(p.errs...)
	}
	return set, nil
}

// parser consumes answers and collects their errors.
type parser struct {
	answers map[string]answer
	used    map[string]bool
	denials []denial
	errs    []error
	wrong   int // number of bad answers, including those in errs
}

// Limits for the number of reported errors and the bytes of each.
const (
	maxErrors  = 20
	maxMessage = 1000
)

func (p *parser) fail(about, message string) {
	p.add(&AnswerError{shortened(about), shortened(message)})
}

func (p *parser) add(err error) {
	if p.wrong++; p.wrong <= maxErrors {
		p.errs = append(p.errs, err)
	}
}

// The function shortened truncates text from a host and makes it safe for a terminal.
func shortened(text string) string {
	if len(text) > maxMessage {
		text = strings.ToValidUTF8(text[:maxMessage], "") + "…"
	}
	return clean.Lines(text)
}

// take returns an answer and marks it as used. If the answer is missing or failed, take records an
// error and ok is false.
func (p *parser) take(about, label string) (text []byte, ok bool) {
	a, there := p.answers[label]
	p.used[label] = true
	switch {
	case !there:
		p.add(fmt.Errorf("%w: %s was not answered", ErrIncomplete, about))
		return nil, false
	case a.failed:
		message := strings.TrimSpace(string(a.text))
		if message == "" {
			message = "failed without an error message"
		}
		p.fail(about, message)
		return nil, false
	}
	return a.text, true
}

// put parses the answer to a single query and stores it in set.
func (p *parser) put(set fact.Set, q fact.Query, about, label string, parse func([]byte) (any, error)) {
	text, ok := p.take(about, label)
	if !ok {
		return
	}
	value, err := parse(text)
	if err != nil {
		p.fail(about, err.Error())
		return
	}
	set.Put(q.Key(), value)
}

// conditionLines limits the output of a condition. A firewalld zone has up to two lines for each host.
const conditionLines = 50_000

func parseCondition(text []byte) (any, error) {
	all := lines(text)
	if len(all) > conditionLines {
		return nil, fmt.Errorf("the answer has %d lines, and at most %d are read", len(all), conditionLines)
	}
	for i := range all {
		all[i] = clean.Lines(all[i])
	}
	return all, nil
}

func parseSysctl(text []byte) (any, error) {
	if string(text) == "absent" {
		return fact.Value{}, nil
	}
	value, ok := bytes.CutPrefix(text, []byte("value\n"))
	if !ok {
		return nil, fmt.Errorf("unexpected answer %s", excerpt(text))
	}
	return fact.Value{Exists: true, Value: string(value)}, nil
}

// parsePresence parses the answer to whether a kernel module is loaded or a firewall rule exists.
func parsePresence(text []byte) (any, error) {
	switch word := string(text); word {
	case "absent":
		return fact.Value{}, nil
	case fact.Loadable, fact.Unlisted:
		return fact.Value{Value: word}, nil
	case "present", "loaded", "built in", "in effect":
		return fact.Value{Exists: true, Value: word}, nil
	}
	return nil, fmt.Errorf("unexpected answer %s", excerpt(text))
}

// The function "lines" splits text into lines. It returns nil for empty text.
func lines(text []byte) []string {
	if len(text) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
}
