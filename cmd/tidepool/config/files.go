package config

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// warnFiles warns of files that lack what they are named for.
func (l *loader) warnFiles() {
	l.warnUnread("access.tls_cert", l.Access.TLSCert)
	l.warnUnread("access.client_ca", l.Access.ClientCA)
	l.warnUnread("cluster.tls_cert", l.Cluster.TLSCert)
	l.warnUnread("cluster.tls_ca", l.Cluster.TLSCA)
	l.warnUnread("bucket.ca_file", l.Bucket.CAFile)
	for _, name := range slices.Sorted(maps.Keys(l.Access.Issuers)) {
		l.warnUnread("access.issuers."+name+".ca_file", cmp.Or(l.Access.Issuers[name], &Issuer{}).CAFile)
	}
	for _, conf := range l.RegistryConfigs() {
		key := "upstreams." + conf.Name
		if err := upstream.LacksLogin(conf); err != nil {
			l.warn(key+".docker_config", err)
		}
		l.warnUnread(key+".ca_file", conf.CAFile)
		for _, login := range conf.Credentials {
			if text, err := textfile.ReadSecret(login.PasswordFile); err == nil && unseen(textfile.Secret(text)) {
				l.warn(key+".credentials: "+login.PasswordFile, errUnseen)
			}
		}
	}
}

func (l *loader) warnUnread(key, file string) {
	if file == "" {
		return
	}
	text, _ := textfile.ReadSecret(file) // whoever uses the file reports that
	if err := textfile.Unread(text); err != nil {
		l.warn(key+": "+file, err)
	}
}

var errUnseen = errors.New("the password begins or ends with a space, or has a line end or an invisible character: " +
	"remove that unless it belongs to the password")

// unseen reports whether a password has characters that an editor does not show.
func unseen(password string) bool {
	return strings.TrimSpace(password) != password || strings.ContainsFunc(password, unicode.IsControl) || invisible.MatchString(password)
}

func (l *loader) warn(key string, err error) {
	l.Warnings = append(l.Warnings, key+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
}
