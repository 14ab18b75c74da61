package upstream

// requestStep is a part of a request to a registry. Its value is the word that error messages use, and by which tidepool doctor finds the
// remedy.
type requestStep string

// The steps, in the order in which a request takes them.
const (
	stepDNS        requestStep = "DNS"
	stepConnection requestStep = "connection"
	stepProxy      requestStep = "proxy"
	stepTLS        requestStep = "TLS"
	stepToken      requestStep = "token"
	stepResponse   requestStep = "response"
	stepBody       requestStep = "body"
)
