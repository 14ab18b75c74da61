package config

import "path/filepath"

// auditInLog is the value of access.audit for the program's log.
const auditInLog = "log"

// Audit returns where the audit log goes: to a file, or to the program's log. Neither: there is none.
func (c Config) Audit() (file string, inLog bool) {
	switch c.Access.Audit {
	case "", string(Off):
		return "", false
	case auditInLog:
		return "", true
	}
	return c.Access.Audit, false
}

func (l *loader) checkAudit() {
	file, inLog := l.Audit()
	switch {
	case file != "" && !filepath.IsAbs(file): // true, yes or stdout are no names of files
		l.wrong("access.audit", "%q: expected an absolute file path such as /var/log/tidepool/audit.jsonl, or log or off", file)
	case inLog && l.Log.Level != "info" && l.Log.Level != "debug":
		l.wrong("access.audit", "audit events are logged at level info, which log.level: %s omits: set log.level: info, or name a file here",
			l.Log.Level)
	}
}
