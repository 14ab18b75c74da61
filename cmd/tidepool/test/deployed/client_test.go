package deployed

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// client takes one step. Each of its requests goes to the next member, as behind a load balancer.
type client struct {
	*world
	step
	member     int
	transcript []string
}

// route is what a connection depends on.
type route struct {
	member             *Instance
	who                string
	isProxied, isHTTP2 bool
}

func (c *client) transport() *http.Transport {
	r := route{c.Members[c.member%len(c.Members)], c.who, c.name.isProxied, c.isHTTP2 && !c.name.isProxied}
	c.member++
	if t := c.transports[r]; t != nil {
		return t
	}
	t := c.Transport(identities[c.who], r.member)
	t.ForceAttemptHTTP2 = r.isHTTP2
	if r.isProxied {
		proxy := &url.URL{Scheme: "https", Host: Name + ":5000"}
		if c.who != anonymous {
			proxy.User = url.UserPassword(c.who, c.Secrets[c.who])
		}
		t.Proxy = http.ProxyURL(proxy)
	}
	c.transports[r] = t
	return t
}

// send makes a request for a path below the repository. headers are pairs of name and value.
func (c *client) send(method, rest, query string, body []byte, headers ...string) *http.Response {
	return c.sendTo(method, c.name.base+rest, query, body, headers...)
}

// follow makes a request to the Location of a response.
func (c *client) follow(res *http.Response, method, query string, body []byte, headers ...string) *http.Response {
	return c.sendTo(method, res.Header.Get("Location"), query, body, headers...)
}

// comparedHeaders are those that clients use. Cache-Status and Age say where content came from, which differs in a cluster.
var comparedHeaders = []string{
	"Accept-Ranges", "Allow", "Cache-Control", "Content-Range", "Content-Type", "Docker-Content-Digest", "Etag", "Link", "Location",
	"Oci-Filters-Applied", "Oci-Namespace", "Oci-Subject", "Oci-Tag", "Range", "Tidepool-Scope", "Warning", "Www-Authenticate",
}

// incidental matches what may differ between two right responses.
var incidental = regexp.MustCompile(strings.Join([]string{
	`uploads/[\w-]{16,}(\.m\d)?`,
	`\b\d\d:\d\d\b|\b(\d+[dhms])+\b`,
	`configuration\)( \(docker.io/[^)]+\))?`, // a rate limit that another member has reported comes without the image's name
	`(not approved|new) here[^(]+`,           // a member that has not seen a layer's manifest cannot say when its quarantine ends
}, "|"))

func (c *client) sendTo(method, path, query string, body []byte, headers ...string) *http.Response {
	req, err := http.NewRequestWithContext(c.T.Context(), method, "https://"+c.name.host+path, bytes.NewReader(body))
	c.Must(err)
	req.URL.RawQuery = strings.Trim(query+"&"+c.name.query, "&")
	if c.who != anonymous && !c.name.isProxied {
		req.Header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(c.who+":"+c.Secrets[c.who])))
	}
	for _, pairs := range [][]string{c.headers, headers} {
		for i := 0; i < len(pairs); i += 2 {
			req.Header.Set(pairs[i], strings.ReplaceAll(pairs[i+1], "NOW", time.Now().UTC().Format(time.RFC3339Nano)))
		}
	}
	if c.isHTTP2 {
		req.Header.Del("Connection") // HTTP/2 forbids it
	}
	res, err := c.transport().RoundTrip(req)
	if err != nil { // a refused CONNECT
		c.transcript = append(c.transcript, fmt.Sprint(method, " ", path, ": ", err))
		return &http.Response{}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	c.Must(err)
	c.checkNothingLeaks(c.step, res, text)
	line := fmt.Sprintf("%s %s?%s: %d %.700q", method, path, req.URL.RawQuery, res.StatusCode, text)
	for _, name := range comparedHeaders {
		if values := res.Header[name]; len(values) > 0 {
			line += fmt.Sprintf(", %s: %q", name, values)
		}
	}
	c.transcript = append(c.transcript, incidental.ReplaceAllString(line, "…"))
	return res
}
