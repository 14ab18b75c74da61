// Package cli has what the commands share: the admin API client, common flags, output and the errors that decide exit codes.
package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// AdminClient sends the commands' requests to the admin listener of a running tidepool.
type AdminClient struct {
	URL   string // of the admin listener, without a slash at its end
	Token string // a token that the server's rules let use the admin API; "": none
	HTTP  *http.Client

	// AsksUpstream is set if the server may wait for an upstream before it responds to a query, which then gets as long as a change.
	AsksUpstream bool

	// doubt returns why URL may be another server's, so that nothing is changed there. It is optional.
	doubt func(context.Context) error
}

const (
	// QueryTimeout is how long a short request waits for a server that shows no sign of life. Docker's own limit for a health check is 30 s.
	QueryTimeout = 5 * time.Second
	// ChangeTimeout is the time limit for an order that is carried out at once.
	ChangeTimeout = time.Minute
	// MaxResponse is ten times the longest document of the admin API that does not grow with the store or the request.
	MaxResponse = 4 << 20
	// mostReason is how much of a refusal's text is shown.
	mostReason = 1 << 10
)

// AdminFinder returns the client for the admin listener that a command names.
type AdminFinder func() (*AdminClient, error)

// AdminFlags adds the flags that say where a tidepool runs, and returns a function that makes the client.
func AdminFlags(cmd *cobra.Command) AdminFinder {
	return ListenerFlags(cmd, func(cfg config.Config) config.Address { return cfg.Admin })
}

// ListenerFlags is AdminFlags for commands that can ask at another listener too: listener chooses it.
func ListenerFlags(cmd *cobra.Command, listener func(config.Config) config.Address) AdminFinder {
	return ListenerFlagsWith(cmd, ConfigFlags(cmd, "admin"), listener)
}

// ListenerFlagsWith is ListenerFlags for a command that needs the configuration too. load must have the setting admin.
func ListenerFlagsWith(cmd *cobra.Command, load func() (config.Loaded, error), listener func(config.Config) config.Address) AdminFinder {
	flag := cmd.Flags().String("server", "", "`URL` of the admin listener (default: $TIDEPOOL_SERVER, or taken from the configuration)")
	cmd.Flags().String("token-file", "", "`FILE` with a token for the admin API, needed if the server has access.rules (default: "+
		"$TIDEPOOL_TOKEN_FILE)")
	GroupFlags(cmd, ConnectionFlags, "server", "token-file")
	find := func() (*AdminClient, error) {
		said := *flag
		if said == "" && !cmd.Flags().Changed("admin") {
			said = os.Getenv("TIDEPOOL_SERVER")
		}
		if said != "" {
			url, err := adminURL(said)
			if err != nil {
				return nil, err
			}
			return AdminAt(url), nil
		}
		cfg, err := load()
		t, findErr := ConfiguredAdmin(cmd, cfg.Config, err, listener)
		// A reload only has a server read its own file, in which listen may just have been changed.
		if err == nil && findErr == nil && cmd.Flags().Changed("config") && cmd.Name() != "reload" {
			t.expectServerOf(cfg)
		}
		return t, findErr
	}
	return sync.OnceValues(func() (*AdminClient, error) {
		t, err := find()
		if err == nil {
			t.Token, err = TokenOf(cmd)
		}
		return t, err
	})
}

// TokenOf returns the token of a command that has ListenerFlags; "" if it was given none.
func TokenOf(cmd *cobra.Command) (string, error) {
	return ReadToken(cmp.Or(cmd.Flag("token-file").Value.String(), os.Getenv("TIDEPOOL_TOKEN_FILE")))
}

// ReadToken returns the token in a file; "" if there is no file.
func ReadToken(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	b, err := textfile.Read(file)
	token := strings.TrimSpace(textfile.Secret(b))
	if err == nil && (token == "" || strings.ContainsFunc(token, unicode.IsSpace)) {
		err = fmt.Errorf("%s contains no token: save the secret that tidepool token create prints in it", file)
	}
	if err != nil {
		return "", Misuse(fmt.Errorf("--token-file (or TIDEPOOL_TOKEN_FILE): %w", err))
	}
	return token, nil
}

// adminURL parses the address of an admin listener as people write it.
func adminURL(said string) (string, error) {
	text := said
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && u.RawQuery == "" && u.Fragment == "" {
		return strings.TrimRight(text, "/"), nil
	}
	if strings.Contains(said, "@") {
		said = "(hidden, because it contains an @)" // and so may have a password
	}
	return "", Misuse(fmt.Errorf("--server (or TIDEPOOL_SERVER): %q is not the URL of an admin listener: expected a URL such as "+
		"http://127.0.0.1:5001", said))
}

// AdminAt returns the client for the admin listener at a URL. It uses no proxy and follows no redirect.
func AdminAt(url string) *AdminClient {
	return &AdminClient{URL: url, HTTP: &http.Client{
		Transport:     &http.Transport{MaxResponseHeaderBytes: 64 << 10, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// StayConnected makes successive requests share a connection, so that they reach the same member behind a load balancer.
func (t *AdminClient) StayConnected() (disconnect func()) {
	if transport, ok := t.HTTP.Transport.(*http.Transport); ok {
		transport.DisableKeepAlives = false
	}
	return t.HTTP.CloseIdleConnections
}

// LocalAdmin returns the client for the admin listener of this machine.
func LocalAdmin(cfg config.Config) *AdminClient {
	return AdminAt("http://" + server.Reachable(string(cfg.Admin)))
}

// Call sends a request, decodes the answer into doc, and returns its text.
func (t *AdminClient) Call(ctx context.Context, method, path string, said, doc any) (json.RawMessage, error) {
	status, body, err := t.Ask(ctx, method, path, said)
	if err != nil {
		return nil, err
	}
	return t.Read(path, status, body, doc)
}

// Show requests a document, or gives an order if said is not nil, and prints the answer as JSON or as text.
func Show[D any](cmd *cobra.Command, find AdminFinder, path string, said any, asJSON bool, forPeople func(io.Writer, D) error) error {
	_, err := Shown(cmd, find, path, said, asJSON, forPeople)
	return err
}

// Shown is show that also returns the answer.
func Shown[D any](cmd *cobra.Command, find AdminFinder, path string, said any, asJSON bool, forPeople func(io.Writer, D) error) (doc D, err error) {
	t, err := find()
	if err != nil {
		return doc, err
	}
	method := http.MethodGet
	if said != nil {
		method = http.MethodPost
	}
	raw, err := t.Call(cmd.Context(), method, path, said, &doc)
	switch {
	case err != nil:
		return doc, err
	case asJSON:
		_, err = fmt.Fprintln(Escaping{cmd.OutOrStdout()}, string(raw))
		return doc, err
	}
	return doc, forPeople(cmd.OutOrStdout(), doc)
}

// Confirmed shows what the dry run of an order answers, and asks a question.
func Confirmed[D any](cmd *cobra.Command, find AdminFinder, path string, dryRun any, text func(io.Writer, D) error, question string) (bool, error) {
	if err := Show(cmd, find, path, dryRun, false, func(_ io.Writer, plan D) error { return text(cmd.ErrOrStderr(), plan) }); err != nil {
		return false, err
	}
	return Agrees(cmd, question)
}

// Read decodes a document of the admin API.
func (t *AdminClient) Read(path string, status int, body []byte, doc any) (json.RawMessage, error) {
	var head struct {
		Schema int
		Error  string
	}
	err := json.Unmarshal(body, &head)
	isExplained := head.Schema == feature.Schema && head.Error != ""
	switch {
	case status == http.StatusUnauthorized && isExplained && t.Token == "":
		return nil, fmt.Errorf("%s%s: %s; this command takes a token with --token-file", t.URL, path, Reason([]byte(head.Error)))
	case status != http.StatusOK && isExplained:
		return nil, fmt.Errorf("%s%s: %s", t.URL, path, Reason([]byte(head.Error)))
	case status != http.StatusOK:
		return nil, t.notTidepoolError(path, "the response is "+StatusText(status))
	case err != nil || head.Schema == 0:
		return nil, t.notTidepoolError(path, "the response is not an admin API document")
	case head.Schema != feature.Schema:
		return nil, fmt.Errorf("%s%s uses schema %d, but this binary (%s) reads schema %d: use the same version as the server",
			t.URL, path, head.Schema, Build().Version, feature.Schema)
	}
	if err := json.Unmarshal(body, doc); err != nil {
		return nil, t.notTidepoolError(path, "the response is not an admin API document: "+Printable(err.Error()))
	}
	return body, nil
}

// longLists are the queries whose responses grow with the store.
var longLists = []string{"/api/v1/images", "/api/v1/pins", "/api/v1/pulled", "/api/v1/recalls", "/api/v1/report"}

// Ask sends a request and reads the whole answer.
func (t *AdminClient) Ask(ctx context.Context, method, path string, said any) (status int, body []byte, err error) {
	limit, most := QueryTimeout, MaxResponse
	switch route, _, _ := strings.Cut(path, "?"); {
	case method != http.MethodGet || t.AsksUpstream:
		limit, most = ChangeTimeout, MaxInventory
	case slices.Contains(longLists, route): // the server may have to read a large bucket
		var stop func()
		ctx, stop = shared.WhileResponsive(ctx, ChangeTimeout/2, t.responds)
		defer stop()
		limit, most = ListTimeout, MaxInventory
	case strings.HasPrefix(route, "/api/") && route != buildInfoPath: // the server may have to ask a thousand members
		var stop func()
		ctx, stop = shared.WhileResponsive(ctx, QueryTimeout/2, t.responds)
		defer stop()
		limit = ListTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return t.AskFor(ctx, method, path, said, most)
}

const buildInfoPath = "/api/v1/status/buildinfo"

func (t *AdminClient) responds(ctx context.Context) bool {
	_, _, err := t.AskFor(ctx, http.MethodGet, buildInfoPath, nil, MaxResponse)
	return err == nil
}

// CallLong is Call for an answer of up to MaxInventory bytes, without a time limit of its own.
func (t *AdminClient) CallLong(ctx context.Context, method, path string, said, doc any) (json.RawMessage, error) {
	status, body, err := t.AskFor(ctx, method, path, said, MaxInventory)
	if err != nil {
		return nil, err
	}
	return t.Read(path, status, body, doc)
}

// AskFor is ask for an answer of up to so many bytes, without a time limit of its own.
func (t *AdminClient) AskFor(ctx context.Context, method, path string, said any, most int) (status int, body []byte, err error) {
	began := time.Now()
	resp, err := t.begin(ctx, method, path, said)
	if err == nil {
		defer resp.Body.Close()
		status = resp.StatusCode
		body, err = io.ReadAll(io.LimitReader(resp.Body, int64(most)+1))
	}
	if err = t.answerError(ctx, began, err); err == nil && len(body) > most {
		err = t.notTidepoolError(path, fmt.Sprintf("the response is larger than %d MiB", most>>20))
	}
	return status, body, err
}

// begin sends a request, with a body if said is not nil, and returns the answer's header.
func (t *AdminClient) begin(ctx context.Context, method, path string, said any) (*http.Response, error) {
	if t.doubt != nil && method != http.MethodGet && path != pullsPath {
		if err := t.doubt(ctx); err != nil {
			return nil, otherServerError{err}
		}
	}
	var body io.Reader
	if said != nil {
		b, err := json.Marshal(said)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, t.URL+path, body)
	if err != nil {
		return nil, err
	}
	if said != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if t.Token != "" {
		req.Header.Set("Authorization", "Bearer "+t.Token)
	}
	return t.HTTP.Do(req)
}

// Stream sends an order that takes a while, and passes on each line of the answer as it arrives.
func (t *AdminClient) Stream(ctx context.Context, path string, order any, each func(line []byte) error) error {
	began := time.Now()
	resp, err := t.begin(ctx, http.MethodPost, path, order)
	if err != nil {
		return t.answerError(ctx, began, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, MaxResponse)) // of a part, the status still tells
		_, err = t.Read(path, resp.StatusCode, body, nil)
		if resp.StatusCode == http.StatusBadRequest {
			err = Misuse(err)
		}
		return err
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, longestLine)
	for lines.Scan() {
		var head struct{ Schema int }
		if err := json.Unmarshal(lines.Bytes(), &head); err != nil || head.Schema != feature.Schema {
			return t.notTidepoolError(path, fmt.Sprintf("a line of the response is not a document of schema %d", feature.Schema))
		}
		if err := each(lines.Bytes()); err != nil {
			return t.notTidepoolError(path, "a line of the response is not an admin API document: "+Printable(err.Error()))
		}
	}
	return t.answerError(ctx, began, lines.Err())
}

// answerError returns the error for an answer that ended with err.
func (t *AdminClient) answerError(ctx context.Context, began time.Time, err error) error {
	switch {
	case errors.As(err, new(otherServerError)):
		return err
	case errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return fmt.Errorf("no response from tidepool at %s within %v: it may be hung, or another process is listening there",
			t.URL, time.Since(began).Round(time.Second))
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted before %s responded", t.URL)
	case err != nil:
		return fmt.Errorf("cannot reach tidepool at %s: %w; check that it is running and that this is its admin listener, or specify another with "+
			"--server URL", t.URL, plain(err))
	}
	return nil
}

// notTidepoolError returns the error for an answer that is not a tidepool's.
func (t *AdminClient) notTidepoolError(path, why string) error {
	return fmt.Errorf("%s is not a tidepool admin listener, or runs a version without %s: %s; specify the admin listener (not the client "+
		"listener) with --server URL",
		t.URL, path, why)
}

// plain returns err without the parts that the message already has.
func plain(err error) error {
	if outer, ok := errors.AsType[*url.Error](err); ok {
		return outer.Err
	}
	return err
}

// StatusText returns an HTTP status with its name, such as 404 Not Found.
func StatusText(status int) string {
	return strings.TrimSpace(fmt.Sprint(status, " ", http.StatusText(status)))
}

// Reason returns the readable part of a refusal.
func Reason(text []byte) string {
	return Printable(strings.TrimSpace(string(text[:min(len(text), mostReason)])))
}

// MaxInventory is the size of the longest list, in bytes: that of some million blobs, or of a million pins.
const MaxInventory = 256 << 20

// longestLine is the longest line of an answer.
const longestLine = 64 << 10

// ListTimeout allows for a first list with thousands of tags to look up.
const ListTimeout = 10 * time.Minute
