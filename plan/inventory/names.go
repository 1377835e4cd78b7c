package inventory

import (
	"net/netip"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
)

// dnsLabel accepts a lower-case RFC 1123 label.
func dnsLabel(s string) *problem {
	if len(validation.IsDNS1123Label(s)) > 0 {
		return nameProblem(s)
	}
	return nil
}

// hostName accepts a name that is valid for a machine, a node and an etcd member: an RFC 1123
// subdomain of at most 63 bytes.
func hostName(s string) *problem {
	if len(s) > 63 || len(validation.IsDNS1123Subdomain(s)) > 0 {
		return nameProblem(s)
	}
	if ownName(s) || strings.HasPrefix(s, "localhost.") {
		return problemf(invalidName, "%s refers to the local machine on every host, so it can't be a host's name.", quote(s)).
			advise("Choose another name.")
	}
	if _, err := netip.ParseAddr(s); err == nil {
		return problemf(invalidName, "%s is an address, not a name.", quote(s)).
			advise("Put the address in the address attribute, and give the host a name.")
	}
	return nil
}

func nameProblem(s string) *problem {
	f := problemf(invalidName, "%s is not a valid name: expected lower-case letters, digits and hyphens, beginning and ending with a letter or digit, 63 characters at most.", quote(s))
	fixed := strings.Trim(strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '-', r == '.':
			return r
		case r == '_', r == ' ':
			return '-'
		default:
			return -1
		}
	}, strings.ToLower(s)), "-.")
	if len(fixed) > 63 {
		fixed = strings.Trim(fixed[:63], "-.")
	}
	if fixed != "" && fixed != s && len(validation.IsDNS1123Subdomain(fixed)) == 0 {
		f.advise("Try %s.", quote(fixed))
	}
	return f
}

func domainName(s string) *problem {
	if len(validation.IsDNS1123Subdomain(s)) > 0 {
		return problemf(invalidName, "%s is not a DNS domain: expected lower-case labels joined by dots, like \"cluster.local\".", quote(s))
	}
	return nil
}

// isDNSName reports whether s is a DNS name. It rejects a last label of only digits, which
// indicates a mistyped IP address.
func isDNSName(s string) bool {
	if len(validation.IsDNS1123Subdomain(s)) > 0 {
		return false
	}
	last := s[strings.LastIndexByte(s, '.')+1:]
	return strings.Trim(last, "0123456789") != ""
}

// ownName reports whether a name refers to the local machine, by RFC 6761 or by the default
// /etc/hosts of distributions.
func ownName(s string) bool {
	return s == "localhost.localdomain" || s == "ip6-localhost" || s == "ip6-loopback" || s == "localhost" || strings.HasSuffix(s, ".localhost")
}

// certName accepts a DNS name or IP address for a certificate's SANs.
func certName(s string) *problem {
	if addr, err := netip.ParseAddr(s); err == nil && addr.Zone() == "" {
		return nil
	}
	if isDNSName(strings.TrimPrefix(s, "*.")) {
		return nil
	}
	return problemf(invalidAddress, "%s is neither an IP address nor a DNS name (wildcards like \"*.example.com\" are allowed).", quote(s)).
		advise("Write names in lower case, without port and scheme.")
}

// addressOrName accepts an IP address or DNS name to connect to. It rejects IPv6 zones, because
// netip.ParseAddr allows arbitrary text after the percent sign.
func addressOrName(s string) *problem {
	if addr, err := netip.ParseAddr(s); err == nil {
		if addr.Zone() != "" {
			return zoneProblem(s)
		}
		if addr.IsUnspecified() || addr.IsMulticast() {
			return problemf(invalidAddress, "%s is not the address of a machine.", quote(s))
		}
		return nil
	}
	if !isDNSName(s) {
		return problemf(invalidAddress, "%s is neither an IP address nor a DNS name.", quote(s))
	}
	return nil
}

func machineAddress(s string) (netip.Addr, *problem) {
	addr, err := netip.ParseAddr(s)
	switch {
	case err != nil:
		f := problemf(invalidAddress, "%s is not an IP address.", quote(s))
		if prefix, err := netip.ParsePrefix(s); err == nil {
			return addr, f.advise("Remove the prefix length: %q.", prefix.Addr())
		}
		if ap, err := netip.ParseAddrPort(s); err == nil {
			return addr, f.advise("Remove the port: %q. To set the SSH port, use ssh { port = %d }.", ap.Addr(), ap.Port())
		}
		return addr, f
	case addr.Zone() != "":
		return addr, zoneProblem(s)
	case addr.Is4In6():
		return addr, problemf(invalidAddress, "%s is an IPv4 address mapped into IPv6.", quote(s)).advise("Write %q.", addr.Unmap())
	case !addr.IsGlobalUnicast():
		return addr, problemf(invalidAddress, "%s is not an address that other hosts can reach.", quote(s))
	}
	return addr, nil
}

func zoneProblem(s string) *problem {
	return problemf(invalidAddress, "%s has an IPv6 zone, which is valid on one machine only.", quote(s))
}

func network(s string) (netip.Prefix, *problem) {
	p, err := netip.ParsePrefix(s)
	if err != nil {
		f := problemf(invalidCIDR, "%s is not a network: expected ADDRESS/LENGTH, like \"10.244.0.0/16\".", quote(s))
		if addr, err := netip.ParseAddr(s); err == nil && addr.Is4() {
			f.advise("Add the prefix length, like \"%s/16\".", addr)
		}
		return p, f
	}
	if p.Addr().Is4In6() {
		return p, problemf(invalidCIDR, "%s is an IPv4 network mapped into IPv6.", quote(s))
	}
	if m := p.Masked(); m != p {
		return p, problemf(invalidCIDR, "%s is an address inside the network %q.", quote(s), m).advise("Write %q.", m)
	}
	if !p.Addr().IsGlobalUnicast() { // Kubernetes rejects such addresses for endpoints and Services
		return p, problemf(invalidCIDR, "%s is an unspecified, loopback, link-local or multicast range, which pods and services can't use.", quote(s)).
			advise("Choose a private network: one inside 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 or fd00::/8.")
	}
	return p, nil
}
