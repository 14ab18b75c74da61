package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// realClient is how a client pulls, as recorded from Docker 20.10 and containerd 1.6. Podman 4.3 pulls like Docker, without the HEAD.
// None of them offers HTTP/2 or resumes a TLS session.
type realClient struct {
	header      string // lines of every request
	accept      string // further lines of a request for a manifest
	query       string
	getsToken   bool  // it pings, and follows the challenge
	closesEach  bool  // every request has its own connection
	reconnectAt []int // the steps, other than the first, that open a new connection
}

var (
	manifestTypes = []string{"application/vnd.docker.distribution.manifest.v2+json",
		"application/vnd.docker.distribution.manifest.list.v2+json", manifestType, indexType}

	docker = realClient{
		header: "User-Agent: docker/20.10.24 go/go1.19.8 git-commit/5d6db84 kernel/6.1.0 os/linux arch/amd64 " +
			"UpstreamClient(Docker-Client/20.10.24 \\(linux\\))\r\nAccept-Encoding: gzip\r\nConnection: close\r\n",
		accept: "Accept: " + strings.Join(manifestTypes, "\r\nAccept: ") +
			"\r\nAccept: application/vnd.docker.distribution.manifest.v1+prettyjws\r\nAccept: application/json\r\n",
		getsToken: true, closesEach: true,
	}
	// containerd needs no token for a public image. It drops its connection after the HEAD, and opens one for each further blob.
	containerd = realClient{
		header: "User-Agent: " + userAgent + "\r\nAccept-Encoding: gzip\r\n", accept: "Accept: " + strings.Join(manifestTypes, ", ") + ", */*\r\n",
		query: "?ns=docker.io", reconnectAt: []int{1, 4, 5, 6},
	}
	// oneConnection is containerd with a token and without most handshakes, so that the requests themselves decide.
	oneConnection = realClient{header: containerd.header, accept: containerd.accept, query: containerd.query, getsToken: true}
)

// step is a request for content of a known size.
type step struct {
	method, path string
	size         int
}

// node is one host that pulls as a real client, though one request at a time.
type node struct {
	realClient
	server   *server
	address  net.IP
	conn     net.Conn // nil: the next request connects
	in       *bufio.Reader
	token    string // a header line, or empty
	request  []byte
	deadline time.Time
}

// at returns the node with number i, which will be used for the given time.
func (c realClient) at(s *server, i int, lasts time.Duration) *node {
	return &node{realClient: c, server: s, address: nodeAddress(i), in: bufio.NewReaderSize(nil, 32<<10), deadline: time.Now().Add(lasts + patience)}
}

func (n *node) hangUp() {
	if n.conn != nil {
		n.conn.Close()
		n.conn = nil
	}
}

// pull makes all requests of one pull.
func (n *node) pull(steps []step) error {
	defer n.hangUp()
	if err := n.logIn(); err != nil {
		return err
	}
	for i, s := range steps {
		if slices.Contains(n.reconnectAt, i) {
			n.hangUp()
		}
		if err := n.fetch(s); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) fetch(s step) error {
	if err := n.send(s.method, s.path+n.query); err != nil {
		return err
	}
	body := s.size
	if s.method == http.MethodHead {
		body = 0
	}
	if err := skipResponse(n.in, fmt.Appendf(nil, "Content-Length: %d\r\n", s.size), body); err != nil {
		return fmt.Errorf("%s %s: %w", s.method, s.path, err)
	}
	return nil
}

// logIn gets an anonymous token, if the server asks for one.
func (n *node) logIn() error {
	n.token = ""
	if !n.getsToken {
		return nil
	}
	status, _, err := n.read("/v2/")
	if err != nil || status == http.StatusOK {
		return err
	}
	scope := url.QueryEscape("repository:" + strings.TrimPrefix(repo, "/v2/") + ":pull")
	status, body, err := n.read(access.TokenPath + "?scope=" + scope + "&service=tidepool")
	if err != nil {
		return err
	}
	var answer struct{ Token string }
	if json.Unmarshal(body, &answer) != nil || answer.Token == "" {
		return fmt.Errorf("got status %d and %.100q, want a token", status, body)
	}
	n.token = "Authorization: Bearer " + answer.Token + "\r\n"
	return nil
}

func (n *node) read(target string) (status int, body []byte, err error) {
	if err := n.send(http.MethodGet, target); err != nil {
		return 0, nil, err
	}
	resp, err := http.ReadResponse(n.in, nil)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}

func (n *node) send(method, target string) (err error) {
	if n.closesEach {
		n.hangUp()
	}
	if n.conn == nil {
		if n.conn, err = n.server.dialFrom(n.address); err != nil {
			n.conn = nil // a failed handshake returns a nil *tls.Conn
			return err
		}
		n.in.Reset(n.conn)
		_ = n.conn.SetDeadline(n.deadline) // the write reports the error
	}
	accept := ""
	if strings.Contains(target, "/manifests/") {
		accept = n.accept
	}
	n.request = fmt.Appendf(n.request[:0], "%s %s HTTP/1.1\r\nHost: %s\r\n%s%s%s\r\n", method, target, n.server.listen, accept, n.token, n.header)
	_, err = n.conn.Write(n.request)
	return err
}
