package proxy

import (
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// validHost reports whether s may be the name of a registry that is not configured: a host name or an IPv4 address in
// lower case, with or without a port. The dialer decides whether the address is allowed.
func validHost(s string) bool {
	host, port, hasPort := strings.Cut(s, ":")
	if _, err := strconv.ParseUint(port, 10, 16); hasPort && (err != nil || port[0] == '0') || len(host) > 253 || !content.IsHost(s) {
		return false
	}
	for more := true; more; {
		var label string
		if label, host, more = strings.Cut(host, "."); !validLabel(label) {
			return false
		}
	}
	return true
}

func validLabel(s string) bool {
	if s == "" || len(s) > 63 || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for i := range len(s) {
		if c := s[i]; !isLower(c) && !isDigit(c) && c != '-' {
			return false
		}
	}
	return true
}

// validToken reports whether s may be a request ID: it is short and safe in logs and headers.
func validToken(s string) bool {
	if s == "" || len(s) > 128 {
		return false
	}
	for i := range len(s) {
		if c := s[i]; !isWord(c) && !strings.ContainsRune(".-+/=:@", rune(c)) {
			return false
		}
	}
	return true
}

func isLower(c byte) bool { return 'a' <= c && c <= 'z' }
func isDigit(c byte) bool { return '0' <= c && c <= '9' }
func isWord(c byte) bool  { return isLower(c) || isDigit(c) || 'A' <= c && c <= 'Z' || c == '_' }
