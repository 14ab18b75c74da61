package plain

import (
	"bytes"
	"net/http"
	"net/url"
	"strings"
)

const (
	// maxRequest is the size of the largest plain request. Most have a few hundred bytes, and some kilobytes with a token.
	maxRequest = 4 << 10
	// maxFields is the largest number of header fields of a plain request, besides Host.
	maxFields = 16
)

// fields has the header fields that a plain request may have, by their names as clients write them. None of them says
// where a request ends, or what happens to its connection. The one exception, "Connection: close", is read separately.
var fields = func() map[string]string {
	all := map[string]string{}
	for _, name := range []string{"Accept", "Accept-Encoding", "Accept-Language", "Authorization", "Baggage",
		"Docker-Distribution-Api-Version", "Forwarded", "Host", "If-None-Match", "If-Range", "Range", "Tidepool-Node", "Traceparent",
		"Tracestate", "User-Agent", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip",
		"X-Request-Id"} {
		all[name], all[strings.ToLower(name)] = name, name
	}
	return all
}()

// Classes of bytes that need no interpretation at their place.
const (
	inPath  = 1 << iota // means the same with and without escapes
	inQuery             // is not interpreted here
	inHost
	inValue // printable
)

var classes = func() (all [256]uint8) {
	for c := ' '; c <= '~'; c++ {
		all[c] = inValue
	}
	for _, c := range "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._:" {
		all[c] |= inPath | inQuery | inHost
	}
	for _, c := range "/~@" {
		all[c] |= inPath | inQuery
	}
	for _, c := range "%&+,=" {
		all[c] |= inQuery
	}
	for _, c := range "[]" {
		all[c] |= inHost
	}
	return all
}()

// all reports whether s has only bytes of a class.
func all[T string | []byte](s T, class uint8) bool {
	for i := range len(s) {
		if classes[s[i]]&class == 0 {
			return false
		}
	}
	return true
}

// request is an http.Request with the memory for its parts, so that they need one allocation.
type request struct {
	http.Request
	url    url.URL
	values [maxFields]string
}

// parse reads the plain request at the start of b into r, and returns the number of its bytes. It returns 0 if there is
// none, or not all of it.
func (r *request) parse(b []byte) int {
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		return 0
	}
	line, lines, _ := bytes.Cut(b[:end+2], []byte("\r\n"))
	previousHost := r.Host
	clear(r.Header)
	r.Request = http.Request{Header: r.Header}
	r.url = url.URL{}
	if !r.readLine(string(line)) || !r.readHeader(lines, previousHost) {
		return 0
	}
	return end + 4
}

// ownString returns value as a string that shares no memory with the rest of the request, so that a record which keeps a User-Agent does
// not keep the credentials too. Clients mostly repeat their header, and then the previous request's string saves an allocation.
func ownString(value []byte, previous string) string {
	if string(value) == previous {
		return previous
	}
	return string(value)
}

// readLine parses the first line.
func (r *request) readLine(line string) bool {
	line, ok := strings.CutSuffix(line, " HTTP/1.1")
	method, target, _ := strings.Cut(line, " ")
	path, query, hasQuery := strings.Cut(target, "?")
	if !ok || method != http.MethodGet && method != http.MethodHead || hasQuery && query == "" ||
		len(path) < 2 || path[0] != '/' || path[1] == '/' || !all(path, inPath) || !all(query, inQuery) {
		return false
	}
	r.Method, r.RequestURI, r.Proto, r.ProtoMajor, r.ProtoMinor = method, target, "HTTP/1.1", 1, 1
	r.url.Path, r.url.RawQuery = path, query
	r.URL, r.Body = &r.url, http.NoBody
	return true
}

// readHeader parses lines that each have their end.
func (r *request) readHeader(lines []byte, previousHost string) bool {
	if r.Header == nil {
		r.Header = make(http.Header, 8) // room for more costs as much as growing
	}
	previousName := ""
	for n := 0; len(lines) > 0; {
		line, rest, _ := bytes.Cut(lines, []byte("\r\n"))
		lines = rest
		written, value, ok := bytes.Cut(line, []byte(":"))
		name := fields[string(written)]
		value = bytes.Trim(value, " ")
		if string(line) == "Connection: close" { // Docker, Podman and skopeo send it with every request
			name = "Connection"
			r.Close = true
		}
		if !ok || name == "" || !all(value, inValue) {
			return false
		}
		if name == "Host" {
			if r.Host != "" || len(value) == 0 || !all(value, inHost) {
				return false
			}
			r.Host = ownString(value, previousHost)
			continue
		}
		earlier := len(r.Header[name])
		isAnotherType := name == "Accept" && previousName == name // Podman, CRI-O and skopeo send a line for each
		if earlier > 0 && !isAnotherType || n == maxFields {
			return false
		}
		r.values[n] = ownString(value, r.values[n])
		r.Header[name] = r.values[n-earlier : n+1 : n+1]
		previousName = name
		n++
	}
	return r.Host != ""
}
