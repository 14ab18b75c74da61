package config

import (
	"fmt"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

func admitRuleName(i int) string { return fmt.Sprintf("admit.rules[%d]", i) }

// AdmitExceptions returns, by the name of a rule, what reports whether a client is an exception from it.
func (c Config) AdmitExceptions() (map[string]func(*access.Identity) bool, error) {
	all := map[string]func(*access.Identity) bool{}
	for i, r := range c.Admit.Rules {
		if len(r.Except) == 0 {
			continue
		}
		isExempt, err := access.AnyOf(r.Except)
		if err != nil {
			return nil, fmt.Errorf("%s.except: %w", admitRuleName(i), err)
		}
		all[admitRuleName(i)] = isExempt
	}
	return all, nil
}

// checkExceptions finds exceptions that are no logins, and those that nobody can be.
func (l *loader) checkExceptions(key string, r AdmitRule) {
	for i, w := range r.Except {
		key := fmt.Sprintf("%s.except[%d]", key, i)
		switch kind := w.Kind(); {
		case w == access.Anyone || kind == "network":
			l.wrong(key, "%q is not an authenticated identity: use the scanner's, such as token:scanner", w)
		case (kind == "certificate" || kind == "issuer") && len(l.Access.Rules) == 0:
			l.wrong(key, "%q matches nobody while there are no access.rules: add them, such as {who: anyone, may: pull}", w)
		default:
			l.checkWho(key, w)
		}
	}
}
