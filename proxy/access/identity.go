package access

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Identity is who sent a request, as far as that is proved.
type Identity struct {
	*login
	Certificates []string   // the names in the client's certificate
	Address      netip.Addr // of the client; not valid if a proxy passed the request on
	sender       netip.Addr // of the connection, or as a trusted proxy reports it; no header of the client changes it
	browser      bool       // the request was made by a web page, maybe a stranger's
}

// login is what an Authorization header proves. It does not change, and is shared by all requests with that header.
type login struct {
	user   string         // of the htpasswd file
	groups []string       // of the user, or named by the issuer's token
	token  string         // the name of a token for programs
	sum    string         // the SHA-256 of that token's secret
	grant  *permission    // what that token allows by itself; nil: it is not limited to anything
	issuer string         // the configured name of the issuer whose token was sent
	claims map[string]any // of that token
	until  time.Time      // when it has to be checked again
	ends   time.Time      // when it ends; zero: not by itself
	unsure []string       // groups that the user may be in; see knownLogins
	pushes []string       // repositories, as the client names them, that its session was asked for to push to
}

// noLogin is the login of clients that sent none.
var noLogin = &login{}

// Anonymous reports whether the client sent no login.
func (id *Identity) Anonymous() bool { return id.isAnonymous() }

func (l *login) isAnonymous() bool { return l.user == "" && l.token == "" && l.issuer == "" }

// Groups returns the groups that a client is in.
func (id *Identity) Groups() []string { return id.groups }

// Pushes reports whether the client's session was asked for to push to a repository, by the name that the client uses.
func (id *Identity) Pushes(named string) bool { return slices.Contains(id.pushes, named) }

// Name returns how a client was identified, and as whom, for logs.
func (id *Identity) Name() (by, name string) {
	switch {
	case id.user != "":
		return "login", id.user
	case id.token != "":
		return "token", id.token
	case id.issuer != "":
		subject, _ := id.claims["sub"].(string)
		if account, ok := strings.CutPrefix(subject, accountPrefix); ok {
			return "service_account", account + "@" + id.issuer
		}
		return "issuer", subject + "@" + id.issuer
	case len(id.Certificates) > 0:
		return "certificate", strings.Join(id.Certificates, ",")
	}
	return "none", ""
}

// Principal returns how a rule would name the client's proven identity, and how reports do. Both are empty if it has none.
func (id *Identity) Principal() (who Who, shown string) {
	by, name := id.Name()
	switch {
	case id.user != "":
		who, by = Who("user:"+name), "user"
	case id.token != "":
		who = Who("token:" + name)
	case id.issuer != "":
		who = Who("issuer:" + id.issuer + "?sub=" + fmt.Sprint(id.claims["sub"]))
	case len(id.Certificates) > 0:
		who = Who("certificate:" + id.Certificates[0])
	default:
		return "", ""
	}
	if id.Anonymous() { // reports list logins only
		return who, ""
	}
	return who, strings.ReplaceAll(by, "_", " ") + " " + name
}

// AtSender returns the identity with the address that the request came from, even if that may be a proxy's. It is for restrictions, which
// a client must not escape by sending a forwarding header. It must not be used to allow access.
func (id *Identity) AtSender() *Identity {
	if id.Address.IsValid() {
		return id
	}
	at := *id
	at.Address = id.sender
	return &at
}

// String describes the client in messages.
func (id *Identity) String() string {
	switch by, name := id.Name(); by {
	case "login":
		return "the user " + name
	case "none":
		return "an anonymous client"
	default:
		return fmt.Sprintf("the client with the %s %s", strings.ReplaceAll(by, "_", " "), truncate(name))
	}
}
