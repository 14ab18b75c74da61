package config

import (
	"errors"
	"strings"
	"unicode"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// warnFiles warns of upstreams' files that lack what they are named for.
func (l *loader) warnFiles() {
	for _, conf := range l.RegistryConfigs() {
		key := "upstreams." + conf.Name
		if err := upstream.LacksLogin(conf); err != nil {
			l.warn(key+".docker_config", err)
		}
		if text, err := textfile.ReadSecret(conf.CAFile); err == nil {
			if err := textfile.Unread(text); err != nil {
				l.warn(key+".ca_file: "+conf.CAFile, err)
			}
		}
		for _, login := range conf.Credentials {
			if text, err := textfile.ReadSecret(login.PasswordFile); err == nil && unseen(textfile.Secret(text)) {
				l.warn(key+".credentials: "+login.PasswordFile, errUnseen)
			}
		}
	}
}

var errUnseen = errors.New("the password begins or ends with a space, or has a line end or an invisible character: " +
	"remove that unless it belongs to the password")

// unseen reports whether a password has characters that an editor does not show.
func unseen(password string) bool {
	return strings.TrimSpace(password) != password ||
		strings.ContainsFunc(password, func(r rune) bool { return unicode.IsControl(r) || invisible(r) != "" })
}

func (l *loader) warn(key string, err error) {
	l.Warnings = append(l.Warnings, key+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
}
