package cluster

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/trace"
)

// errMember means that a member cannot be reached, does not respond, or sends an invalid response. Another member is
// then asked.
var errMember = errors.New("the member does not answer")

const (
	// dialTime is how long a host may take to accept a connection, and handshakeTime how long the member may then take for TLS.
	// If a new image starts on all nodes, all of them connect to its owner at once, and it needs a while for that.
	dialTime, handshakeTime = time.Second, 3 * time.Second
	// bodyTimeout is the timeout for the next bytes of a body. The timeout for a registry is the same, and expires
	// first.
	bodyTimeout = 20 * time.Second
	// storedBodyTimeout is the timeout for stored content, which comes from disk or memory.
	storedBodyTimeout = 5 * time.Second
	// maxIdle is the maximum number of idle connections per member.
	maxIdle = 64
)

// keepAliveConfig are TCP keep-alive probes that detect a dead host within five seconds. They are needed because a
// member that reads a body sends nothing, and would not notice otherwise.
var keepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}

// Remotes has the clients for all other members. Identity must be set.
type Remotes struct {
	Identity *Identity
	Dial     func(ctx context.Context, network, addr string) (net.Conn, error) // default: the network
	Traffic  *Traffic                                                          // optional
	Heat     *Hotspots                                                         // optional
	Refused  func(member string)                                               // called when a member's address refuses a connection; optional

	mu         sync.Mutex
	all        map[string]*peerClient // by name
	members    map[string]Member      // members at the last Keep; nil: not called yet
	exclusions map[string]uint64      // how often each member was excluded, by name
	closed     bool

	probes  sync.WaitGroup
	probing singleflight.Group // by member
}

// clientOf returns the client for a member at its current address.
func (r *Remotes) clientOf(m Member) *peerClient {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := r.all[m.Name]; x != nil && x.member.Addr == m.Addr {
		return x
	}
	if old := r.all[m.Name]; old != nil {
		old.close()
	}
	if r.all == nil {
		r.all = map[string]*peerClient{}
	}
	x := r.newClient(m)
	r.all[m.Name] = x
	return x
}

func (r *Remotes) newClient(m Member) *peerClient {
	dial := r.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTime, KeepAliveConfig: keepAliveConfig}).DialContext
	}
	x := &peerClient{member: m, traffic: r.Traffic, hotspots: r.Heat, remotes: r, probe: probe{over: r.closed}}
	if x.traffic == nil {
		x.traffic = new(Traffic)
	}
	x.transport = &http.Transport{
		DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			began, cancel := context.WithTimeout(ctx, dialTime)
			defer cancel()
			c, err := dial(began, network, addr)
			if errors.Is(err, syscall.ECONNREFUSED) && r.Refused != nil {
				r.Refused(m.Name)
			}
			if err != nil {
				return nil, err
			}
			if connected, ok := ctx.Value(connectedKey{}).(func()); ok {
				connected()
			}
			ctx, cancel = context.WithTimeout(ctx, handshakeTime)
			defer cancel()
			tlsConn := tls.Client(c, r.Identity.Client(m.Name))
			if err := tlsConn.HandshakeContext(ctx); err != nil {
				return nil, errors.Join(err, c.Close())
			}
			return tlsConn, nil
		},
		MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleTimeout / 2, DisableCompression: true,
		MaxResponseHeaderBytes: maxHeaderSize, WriteBufferSize: 4 << 10, ReadBufferSize: 64 << 10,
	}
	x.client = &http.Client{Transport: x.transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return x
}

// Keep removes the clients and statistics of members that are gone, have moved or have restarted. So a member that
// returns gets requests at once.
func (r *Remotes) Keep(members map[string]Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = members
	for name, x := range r.all {
		if m, ok := members[name]; !ok || m.Addr != x.member.Addr || m.State == Joining {
			x.close()
			delete(r.all, name)
		}
	}
	maps.DeleteFunc(r.exclusions, func(name string, _ uint64) bool {
		m, ok := members[name]
		return !ok || m.State == Joining
	})
}

// drop removes a client if its member is gone or has moved, and reports whether that is so. A request that started
// before the last Keep may have created the client again.
func (r *Remotes) drop(x *peerClient) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, ok := r.members[x.member.Name]; r.members == nil || ok && m.Addr == x.member.Addr {
		return false
	}
	if r.all[x.member.Name] == x {
		delete(r.all, x.member.Name)
	}
	x.close()
	return true
}

// Close stops all probes and closes idle connections.
func (r *Remotes) Close() error {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.Keep(nil)
	r.probes.Wait()
	return nil
}

// peerClient sends requests to one member.
type peerClient struct {
	member    Member
	transport *http.Transport
	client    *http.Client
	health    peerHealth
	traffic   *Traffic
	hotspots  *Hotspots
	probe     probe
	remotes   *Remotes
}

// close is called when the member is gone or has moved.
func (x *peerClient) close() {
	x.probe.end()
	x.transport.CloseIdleConnections()
}

// ask sends a request. It gives up if there is no sign of the member in time: neither a response nor a 103, which says
// that it is asking the registry. An error that is not an errMember is the member's response.
func (x *peerClient) ask(ctx context.Context, q peerRequest) (content.Answer, error) {
	if !x.health.available(time.Now()) {
		return content.Answer{}, fmt.Errorf("%w: %s did not answer a moment ago", errMember, x.member.Name)
	}
	began := time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(x.health.timeout(), func() { cancel(errTimeout) })
	var mu sync.Mutex
	hasConn := false // the request may get another connection than the one that is made for it
	ctx = context.WithValue(ctx, connectedKey{}, func() {
		mu.Lock()
		defer mu.Unlock()
		if !hasConn && timer.Stop() { // busy is not dead
			timer.Reset(handshakeTime)
		}
	})
	responded := sync.OnceFunc(func() { x.health.recordResponse(time.Since(began)) })
	keepalives := 0 // number of 103 responses; 0: the member serves stored content
	a, err := x.exchange(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) {
			mu.Lock()
			defer mu.Unlock()
			hasConn = true
			if !timer.Stop() {
				return
			}
			began = time.Now()
			if c.Reused {
				timer.Reset(x.health.timeout())
			} else {
				timer.Reset(firstPatience) // it may still be busy with the new connections of others
			}
		},
		Got1xxResponse: func(int, textproto.MIMEHeader) error {
			if keepalives++; keepalives <= maxKeepalives && timer.Reset(keepaliveTimeout) { // else too late
				responded()
			}
			return nil
		},
	}), q, cancel)
	timer.Stop()
	if b, ok := a.Body.(*body); ok && keepalives == 0 {
		b.timeout = storedBodyTimeout
	}
	switch {
	case err == nil || !errors.Is(err, errMember):
		responded()
	case context.Cause(ctx) != nil && !errors.Is(context.Cause(ctx), errTimeout):
		err = context.Cause(ctx) // the caller has gone, which says nothing about the member
	default:
		x.timedOut(ctx)
	}
	if err != nil {
		cancel(nil)
	}
	return a, err
}

// connectedKey is the key of a function that is called when a member's host has accepted a new connection.
type connectedKey struct{}

// errTimeout means that a member did not respond in time.
var errTimeout = errors.New("no answer in time")

// exchange sends a request and reads the response. Closing the body calls cancel.
func (x *peerClient) exchange(ctx context.Context, q peerRequest, cancel context.CancelCauseFunc) (content.Answer, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+x.member.Addr+q.path(), nil)
	if err != nil {
		return content.Answer{}, fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
	}
	req.Header.Set(headWork, strconv.FormatInt(x.hotspots.Work(), 10))
	res, err := x.do(req)
	if err != nil {
		return content.Answer{}, fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
	}
	a, err := parseHeader(res.Header)
	if err != nil {
		_ = res.Body.Close()
		return content.Answer{}, fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
	}
	a.Via = x.member.Name
	x.hotspots.parseReport(x.member.Name, res.Header.Get(headWork))
	if q.pull() {
		x.hotspots.setWanted(q.ref.Digest, res.Header.Get(headKeep) != "")
	}
	if res.StatusCode != http.StatusOK {
		b, err := io.ReadAll(io.LimitReader(res.Body, maxErrorSize))
		if err = errors.Join(err, res.Body.Close()); err != nil {
			return content.Answer{}, fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
		}
		return a, readFailure(b)
	}
	if q.resolve && res.ContentLength == 0 {
		cancel(nil)
		return a, res.Body.Close()
	}
	if res.Header.Get(headShared) != "" {
		var plan receiverPlan
		err := json.NewDecoder(io.LimitReader(res.Body, maxErrorSize)).Decode(&plan)
		if err = errors.Join(err, res.Body.Close()); err != nil {
			return content.Answer{}, fmt.Errorf("%w: %s: %w", errMember, x.member.Name, err)
		}
		a.Body = plan
		return a, nil
	}
	a.Body = newBody(ctx, res.Body, cancel, x)
	return a, nil
}

// do sends a request. It repeats it once if the connection was authenticated with a removed secret.
func (x *peerClient) do(req *http.Request) (*http.Response, error) {
	res, err := trace.RoundTrip(req, "ask member", x.client.Do)
	if err != nil || !isNonMemberResponse(res) {
		return res, err
	}
	_ = res.Body.Close()
	x.transport.CloseIdleConnections() // they are probably as old
	if req.GetBody != nil {
		if req.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	return x.client.Do(req)
}

// isNonMemberResponse reports whether the response refuses the connection because its secret was removed. A new
// connection uses a current secret.
func isNonMemberResponse(res *http.Response) bool {
	return res.StatusCode == http.StatusForbidden && res.Header.Get(headSize) == ""
}

// body is the content that a member sends.
type body struct {
	io.ReadCloser
	timeout time.Duration
	timer   *time.Timer
	ctx     context.Context
	cancel  context.CancelCauseFunc
	member  *peerClient
}

func newBody(ctx context.Context, rc io.ReadCloser, cancel context.CancelCauseFunc, x *peerClient) *body {
	timer := time.AfterFunc(bodyTimeout, func() { cancel(errTimeout) })
	timer.Stop() // it runs only during Read, because a slow reader is not the member's fault
	return &body{ReadCloser: rc, timeout: bodyTimeout, timer: timer, ctx: ctx, cancel: cancel, member: x}
}

// Read reads from the member, with a timeout.
func (b *body) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	n, err := b.ReadCloser.Read(p)
	b.member.traffic.Received.Add(uint64(n))
	b.timer.Stop()
	if err != nil && err != io.EOF {
		if cause := context.Cause(b.ctx); cause == nil || errors.Is(cause, errTimeout) { // else it was canceled
			b.member.timedOut(b.ctx) // the rest is downloaded from another source
		}
		err = fmt.Errorf("%w: %w: %w", errMember, err, content.ErrUnavailable)
	}
	return n, err
}

// Close closes the body and cancels the request.
func (b *body) Close() error {
	b.timer.Stop()
	err := b.ReadCloser.Close()
	b.cancel(nil)
	return err
}
