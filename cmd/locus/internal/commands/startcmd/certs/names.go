package certs

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"
)

// Hosts are the names and addresses of a node, as its certificate has them.
type Hosts struct {
	first string // names the files
	names []string
	ips   []net.IP
	// Notes say what differs from what was typed.
	Notes []string
}

// local are valid for every node: programs on its machine use them.
var local = []string{"localhost", "127.0.0.1", "::1"}

// ParseHosts checks the names and addresses by which others call a node, and adds those of the machine itself.
func ParseHosts(typed []string) (Hosts, error) {
	var h Hosts
	for _, list := range typed {
		for text := range strings.SplitSeq(list, ",") {
			if text = strings.TrimSpace(text); text == "" {
				continue
			}
			if err := h.add(text); err != nil {
				return h, err
			}
		}
	}
	if h.first == "" {
		return h, errors.New("a node's certificate lists the hosts at which others reach it: give at least one name or IP address")
	}
	for _, text := range local {
		_ = h.add(text) // they are valid
	}
	return h, nil
}

func (h *Hosts) add(text string) error {
	host := text
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		host = text[1 : len(text)-1]
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return h.addIP(text, ip.Unmap())
	}
	if name, port, err := net.SplitHostPort(text); err == nil && name != "" && strings.Trim(port, "0123456789") == "" {
		return fmt.Errorf("%q has a port, and certificates name hosts only: give %s, which is valid for every port, not only %s", text, name, port)
	}
	name, err := dnsName(host)
	if err != nil {
		return err
	}
	switch {
	case strings.HasPrefix(name, "*."):
		h.note("%s matches exactly one label in place of the *: it is valid for a%s, not for a.b%s and not for %s", name, name[1:], name[1:], name[2:])
	case name != strings.ToLower(strings.TrimSuffix(host, ".")):
		h.note("%s is %s on the network: nodes and clients must use that form, in --advertise and --addr too", host, name)
	}
	h.begin(name)
	if !slices.Contains(h.names, name) {
		h.names = append(h.names, name)
	}
	return nil
}

func (h *Hosts) addIP(text string, ip netip.Addr) error {
	switch {
	case ip.IsUnspecified():
		return fmt.Errorf("%s is a listen address that others cannot connect to: give the address or name that others use", text)
	case ip.Zone() != "":
		return fmt.Errorf("%s has an IPv6 zone, which is local to this machine: give %s", text, ip.WithZone(""))
	}
	h.begin(ip.String())
	if !slices.ContainsFunc(h.ips, net.IP(ip.AsSlice()).Equal) {
		h.ips = append(h.ips, ip.AsSlice())
	}
	return nil
}

func (h *Hosts) begin(host string) {
	h.first = cmp.Or(h.first, host)
}

func (h *Hosts) note(format string, args ...any) {
	h.Notes = append(h.Notes, fmt.Sprintf(format, args...))
}

// label is a part of a host name. The underscore is no valid character, but some tools make such names.
var label = regexp.MustCompile(`^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`)

// dnsName returns a host name in the form that is used on the network: in lower case, and in ASCII.
func dnsName(host string) (string, error) {
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	if !isASCII(name) {
		var err error
		if name, err = idna.New(idna.MapForLookup(), idna.StrictDomainName(false)).ToASCII(name); err != nil {
			return "", fmt.Errorf("%q is not a valid host name: %w", host, err)
		}
	}
	labels := strings.Split(name, ".")
	bare := labels
	if labels[0] == "*" && len(labels) > 2 {
		bare = labels[1:]
	}
	last := bare[len(bare)-1]
	bad := slices.ContainsFunc(bare, func(l string) bool { return !label.MatchString(l) })
	switch {
	case strings.Contains(name, "*") && (bad || len(bare) == len(labels)):
		return "", fmt.Errorf("%q: a * must be the whole first label of a name, as in *.db.example.com", host)
	case bad || len(name) > 253 || strings.Trim(last, "0123456789") == "":
		return "", fmt.Errorf("%q is neither a host name nor an IP address", host)
	}
	return name, nil
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}

// maxClient is the longest common name that X.509 allows, in characters.
const maxClient = 64

// CheckClient checks the name of a client, which may be in any language.
func CheckClient(name string) error {
	switch {
	case strings.TrimSpace(name) == "":
		return errors.New("a client needs a name, such as alice or billing")
	case !utf8.ValidString(name) || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return fmt.Errorf("the name %q contains invisible characters", name)
	case name != strings.TrimSpace(name):
		return fmt.Errorf("the name %q begins or ends with a space", name)
	case utf8.RuneCountInString(name) > maxClient:
		return fmt.Errorf("the name %q has %d characters, and certificates take at most %d", name, utf8.RuneCountInString(name), maxClient)
	}
	return nil
}

// fileName replaces what has a meaning in paths and in shells.
func fileName(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r) || strings.ContainsRune(".-_@+", r) {
			return r
		}
		return '_'
	}, name)
}
