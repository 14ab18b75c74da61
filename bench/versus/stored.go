package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The least that can be written to send a large blob: a loop for each connection, that writes from memory or lets the
// kernel send a file.
const (
	loopMemory   = "memory"
	loopSendfile = "sendfile"
)

// bareLoop is this program again as such a loop.
func bareLoop(loop string) func(context.Context, site) (*exec.Cmd, error) {
	return func(ctx context.Context, s site) (*exec.Cmd, error) {
		cmd, err := bareGo(ctx, s)
		cmd.Args = append(cmd.Args, "-loop", loop)
		return cmd, err
	}
}

// serve serves on net/http, or by a loop.
func (b *bare) serve(addr, loop string) error {
	if loop == "" {
		return http.ListenAndServe(addr, b)
	}
	l, err := net.Listen("tcp", addr)
	for err == nil {
		var c net.Conn
		if c, err = l.Accept(); err == nil {
			go b.loop(c, loop)
		}
	}
	return err
}

// loop answers all requests of a connection.
func (b *bare) loop(c net.Conn, how string) {
	defer c.Close()
	for in := bufio.NewReader(c); ; {
		r, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		k := &kept{}
		if _, ok := b.held.Load(r.URL.Path); how == loopVerified && !ok && strings.Contains(r.URL.Path, "/blobs/") {
			if b.pass(c, r.URL.Path) != nil || r.Close {
				return
			}
			continue
		}
		if r.URL.Path != "/v2/" {
			if k, err = b.get(r.URL.Path); err != nil {
				return
			}
		}
		size := int64(len(k.body))
		if k.file != nil {
			size, _ = k.file.Seek(0, io.SeekEnd)
		}
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", size)
		if how != loopMemory {
			err = k.send(c)
		} else {
			_, err = c.Write(k.body)
		}
		if err != nil || r.Close {
			return
		}
	}
}

// send sends the body from a file. The file has no name, and ends with the process.
func (k *kept) send(to io.Writer) error {
	k.once.Do(func() {
		if k.file, k.err = os.CreateTemp("", "versus-"); k.err == nil {
			_, err := k.file.Write(k.body)
			k.err = errors.Join(err, os.Remove(k.file.Name()))
		}
	})
	if k.err != nil {
		return k.err
	}
	f, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", k.file.Fd())) // with an offset of its own
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(to, f)
	return err
}

// hotOverTLS is pulled by a client that decrypts, which takes as long as to encrypt.
var hotOverTLS = load{
	key: "tls", name: "hot SIZE blob over TLS, 1 connection", tls: true,
	metrics: []metric{
		{name: "throughput", unit: "GB/s", digits: 2},
		{name: "server's CPU time", unit: "s/GB", digits: 2},
	},
	run: func(ctx context.Context, b *bench, s *server) ([]float64, error) {
		got := int64(0)
		used, began := cpuTime(s.pid()), time.Now()
		for time.Since(began) < throughputTime {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url(b.hot.path()), nil)
			if err != nil {
				return nil, err
			}
			resp, err := client.Do(req)
			if err != nil {
				return nil, err
			}
			n, err := io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			if err != nil || n != b.hot.size {
				return nil, fmt.Errorf("got %d of %d bytes: %w", n, b.hot.size, err)
			}
			got += n
		}
		took, gb := time.Since(began), float64(got)/1e9
		used = cpuTime(s.pid()) - used
		return []float64{gb / took.Seconds(), used.Seconds() / gb}, nil
	},
}

// client trusts every certificate, because those of the contestants are made for one run.
var client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

// url is the address of a path.
func (s *server) url(path string) string {
	if s.tls {
		return "https://" + s.listen + path
	}
	return "http://" + s.listen + path
}

// The files of the certificate, in the directory of a site.
const (
	certFile = "tls.crt"
	keyFile  = "tls.key"
)

func writeCertificate(dir string) error {
	ca, err := origintest.NewCA()
	if err != nil {
		return err
	}
	cert, err := ca.Issue(time.Now().Add(24*time.Hour), "localhost")
	if err != nil {
		return err
	}
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	for name, block := range map[string]*pem.Block{
		certFile: {Type: "CERTIFICATE", Bytes: cert.Certificate[0]}, keyFile: {Type: "PRIVATE KEY", Bytes: key},
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600))
	}
	return err
}

// targetOf returns the contestant of that name.
func targetOf(name string) target {
	for _, c := range contestants {
		if c.name == name {
			return c
		}
	}
	return target{}
}
