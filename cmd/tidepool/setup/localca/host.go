package localca

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Hosts returns the hosts as certificates have them, each once.
func Hosts(texts []string) (hosts []string, err error) {
	for _, text := range texts {
		host, err := parseHost(text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts, nil
}

func parseHost(text string) (string, error) {
	bare := withoutRest(text)
	host, err := plainHost(bare)
	switch {
	case err != nil:
		return "", fmt.Errorf("%q: %w", text, err)
	case bare != text:
		return "", fmt.Errorf("%q: write only the host, %s: a certificate is for all ports and paths", text, host)
	}
	return host, nil
}

// withoutRest returns the host of a URL, or of a host with a port or a path; text itself if it is neither.
func withoutRest(text string) string {
	if _, err := netip.ParseAddr(text); err == nil {
		return text
	}
	address := text
	if !strings.Contains(text, "://") {
		address = "https://" + text
	}
	u, err := url.Parse(address)
	if err != nil {
		return text
	}
	return u.Hostname()
}

// plainHost returns a name or an address in its usual form.
func plainHost(text string) (string, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		return plainAddress(ip)
	}
	name := strings.ToLower(strings.TrimSuffix(text, "."))
	return name, checkName(name)
}

func plainAddress(ip netip.Addr) (string, error) {
	switch {
	case ip.IsUnspecified():
		return "", errors.New("this means every address of a machine: write the name or the address that clients use, as tidepool.corp or 10.0.0.7")
	case ip.Zone() != "":
		return "", fmt.Errorf("a certificate has no zone: write %s", ip.WithZone(""))
	}
	return ip.Unmap().String(), nil
}

var (
	label  = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)
	digits = regexp.MustCompile(`^[0-9]+$`)
)

// The limits of RFC 1035, without the last dot.
const longestName, longestLabel = 253, 63

// checkName returns what is wrong with a host name in lower case, and what to write instead.
func checkName(name string) error {
	labels := strings.Split(name, ".")
	last := labels[len(labels)-1]
	if labels[0] == "*" && len(labels) > 1 {
		labels = labels[1:]
	}
	switch {
	case name == "":
		return errors.New("the name is empty: write the name or the address that clients use, as tidepool.corp or 10.0.0.7")
	case strings.ContainsAny(name, ", ;"):
		return errors.New("write several hosts as several arguments: tidepool.corp 10.0.0.7")
	case strings.Contains(strings.Join(labels, "."), "*"):
		return errors.New("* stands for the whole first part of a name only: write *.tidepool.corp, or each name")
	case strings.Contains(name, "_"):
		return fmt.Errorf("host names have no underscore: give the server a name such as %s, or write its address",
			strings.Trim(strings.ReplaceAll(name, "_", "-"), "-"))
	case strings.ContainsFunc(name, func(r rune) bool { return r > 127 }):
		return errors.New("write the name as DNS has it, in ASCII: it begins with xn--")
	case digits.MatchString(last):
		return errors.New("this is not an IP address: write all of it, as 10.0.0.7 or 2001:db8::7")
	case len(name) > longestName:
		return fmt.Errorf("host names have at most %d characters", longestName)
	}
	for _, l := range labels {
		if len(l) > longestLabel || !label.MatchString(l) {
			return fmt.Errorf("%q cannot be a part of a host name: write 1 to 63 letters, digits and hyphens between the dots, with no hyphen at either end",
				l)
		}
	}
	return nil
}
