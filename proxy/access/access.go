// Package access authenticates clients and authorizes their requests (Guard), using user and token files, client certificates, OIDC
// tokens and network addresses. It also maps certificates and tokens to credentials for upstream registries (Callers).
//
// Certificates and tokens are verified only with the configured CAs and keys. Nothing that a client sends can select others.
package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Rule maps a client certificate or a token to an upstream login.
type Rule struct {
	Certificate Subject // "": not used
	Account     Account // "": not used
	Issuer      string  // name of the token issuer in Options; used with Account

	Username     string
	PasswordFile string // read for each request; a line break at the end is removed
}

// Options has the known authorities and the rules. With the zero value, no client is known.
type Options struct {
	ListenerTLS *ListenerTLS      // verifies client certificates; nil: none
	Issuers     map[string]Issuer // token issuers by their configured name
	Rules       map[string][]Rule // by registry; the first matching rule is used
	Log         *zap.Logger       // optional

	// Previous is optional, and is what these options replace. Its unchanged issuers keep their keys, since they may be unreachable now.
	Previous *Callers
}

// Callers maps clients to upstream logins. It is safe for concurrent use.
type Callers struct {
	tls     *ListenerTLS // nil: no client certificates
	issuers []*issuer    // by name
	rules   map[string][]rule
}

type rule struct {
	Rule
	where string // path in the configuration, for messages
	fits  func(credential) bool
}

// New returns Callers for the options. It does not fetch anything yet.
func New(o Options) (*Callers, error) {
	o.Log = cmp.Or(o.Log, zap.NewNop())
	c := &Callers{tls: o.ListenerTLS, rules: map[string][]rule{}}
	for name, i := range o.Issuers {
		c.issuers = append(c.issuers, newIssuer(name, i, o.Previous.issuerNamed(name), o.Log))
	}
	slices.SortFunc(c.issuers, func(a, b *issuer) int { return cmp.Compare(a.name, b.name) })
	for registry, all := range o.Rules {
		for i, one := range all {
			r := rule{Rule: one, where: fmt.Sprintf("upstreams.%s.callers[%d]", registry, i)}
			var err error
			if r.fits, err = one.compile(); err != nil {
				return nil, fmt.Errorf("%s: %w", r.where, err)
			}
			c.rules[registry] = append(c.rules[registry], r)
		}
	}
	return c, nil
}

// CheckKeyFiles returns why the issuers' key files cannot verify any token; nil if all can.
func (c *Callers) CheckKeyFiles(ctx context.Context) error {
	var all []error
	for _, i := range c.issuers {
		if i.KeysFile == "" {
			continue
		}
		if _, err := i.keys(ctx, ""); err != nil {
			all = append(all, fmt.Errorf("access.issuers.%s.keys_file: %w", i.name, err))
		}
	}
	return errors.Join(all...)
}

// credential is what a client has shown, and what was verified.
type credential struct {
	names   []string // from the certificate
	account string   // NAMESPACE:NAME from the token; "": no token, or not a service account's
	issuer  string   // of the token
}

// Login returns the login that the client's certificate or token maps to at a registry. It implements proxy.LoginMapper. ok
// is false if the request has a login of its own, or a token that no issuer here made. If ok is true and the login is
// empty, the client is anonymous. The error is content.ErrDenied if the token is not valid. Other errors mean that it
// could not be checked.
func (c *Callers) Login(r *http.Request, registry string) (l content.Login, ok bool, err error) {
	id, ok, err := c.authenticate(r)
	if !ok || err != nil {
		return content.Login{}, ok, err
	}
	rules := c.rules[registry]
	if i := slices.IndexFunc(rules, func(r rule) bool { return r.fits(id) }); i >= 0 {
		l, err = rules[i].login()
	}
	return l, true, err
}

type identityKey struct{}

// WithIdentity returns a request whose client is known already, by a login to tidepool itself.
func WithIdentity(r *http.Request, id *Identity) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), identityKey{}, id))
}

// authenticate verifies the certificate and the token of a request.
func (c *Callers) authenticate(r *http.Request) (id credential, ok bool, err error) {
	if known, _ := r.Context().Value(identityKey{}).(*Identity); known != nil && known.issuer != "" {
		id.names, id.issuer = known.Certificates, known.issuer
		id.account = accountOf(known.claims)
		return id, true, nil
	}
	all := r.Header["Authorization"]
	if len(all) > 1 {
		return id, false, nil
	}
	id.names = c.tls.names(r.TLS)
	if len(all) == 0 {
		return id, true, nil
	}
	scheme, token, _ := strings.Cut(all[0], " ")
	user, password, basic := r.BasicAuth()
	switch {
	case basic && user == "" && password == "": // podman sends this without a login
		return id, true, nil
	case basic && len(c.issuersOf(password)) > 0:
		token = password // some clients can send a token only as password
	case !strings.EqualFold(scheme, "Bearer") || len(c.issuers) == 0:
		return id, false, nil
	}
	claims, issuer, err := c.verify(r.Context(), strings.TrimSpace(token))
	if err != nil {
		return id, true, err
	}
	id.issuer = issuer.name
	id.account = accountOf(claims)
	return id, true, nil
}

// certificates returns the names in the verified certificate of a request's client.
func (c *Callers) certificates(r *http.Request) []string {
	if c == nil {
		return nil
	}
	return c.tls.names(r.TLS)
}

// login reads the password file. If that fails, the request fails. It must not go on as anonymous, because private
// images would then look as if they did not exist.
func (r *rule) login() (content.Login, error) {
	text, err := readFile(r.PasswordFile)
	password := textfile.Secret(text)
	if err == nil && password == "" {
		err = errors.New("it is empty")
	}
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err // clients must not see paths of files
	}
	if err != nil {
		return content.Login{}, fmt.Errorf("the credentials for this client cannot be read (%s.password_file): %w: "+
			"correct the file; it is read again at the next request", r.where, err)
	}
	return content.Login{Username: r.Username, Password: password}, nil
}
