package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/logins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// leastFree is what a few layers need at the same time.
const leastFree = 1 << 30

// machine looks at this machine's disk and files.
func (e Examination) machine(ctx context.Context) []Finding {
	found := append([]Finding{e.disk()}, e.service(ctx)...)
	if err := guard.CheckLogins(e.Config); err != nil {
		found = append(found, problem("users and tokens", "correct the file; a running server reloads it automatically", "%v", err))
	}
	if files, ok := e.Config.Files(); ok {
		found = append(found, e.certificate(files.Cert, files.Key))
	}
	return append(found, e.proxies()...)
}

// service reports a systemd service that runs but is not enabled, as after a failed first start, which makes the package disable it.
func (e Examination) service(ctx context.Context) []Finding {
	if e.Root != "/" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=ActiveState,UnitFileState", "tidepool").Output() // empty without systemd
	states := strings.Fields(string(out))
	if !slices.Contains(states, "ActiveState=active") || !slices.Contains(states, "UnitFileState=disabled") {
		return nil
	}
	return []Finding{mild(problem("service", "run systemctl enable tidepool", "it is running but not enabled, so it will not start after a reboot"))}
}

func (e Examination) disk() Finding {
	const part = "disk"
	info, err := os.Stat(e.Config.Data)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return mild(problem(part, "it is created on the first start; if you meant another directory, specify it with --data",
			"there is no data directory %s", e.Config.Data))
	case errors.Is(err, fs.ErrPermission):
		return mild(problem(part, "run this command as the server's user", "this user has no permission to read %s", e.Config.Data))
	case err != nil:
		return problem(part, "specify another directory with --data", "%v", err)
	case !info.IsDir():
		return problem(part, "specify a directory with --data", "%s is not a directory", e.Config.Data)
	}
	free, total, err := system.Space(e.Config.Data)
	if err == nil && total > 0 && free < min(leastFree, total/50) {
		return problem(part, "free up space on that file system, or set a smaller budget with --disk", "%s of %s are free on the file system of %s",
			humanize.IBytes(uint64(max(0, free))), humanize.IBytes(uint64(total)), e.Config.Data)
	}
	return well(part)
}

// certificate looks at the server's certificate.
func (e Examination) certificate(cert, key string) Finding {
	const part = "certificate"
	if err := server.CheckTLS(e.Config); err != nil {
		return problem(part, "replace the files; a running server reloads them automatically", "%v", err)
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil || pair.Leaf == nil {
		return well(part) // it is readable for the server, in a form that is not plain PEM
	}
	found := e.expiry(part, pair.Leaf)
	isOnlyCheck := e.Config.Access.URL.Host == "" // otherwise the check of that address finds it, unless a proxy is in between
	if isOnlyCheck && hasNoNames(pair.Leaf) && (found.Problem == "" || found.Mild) {
		return noNames.finding(part)
	}
	return found
}

var noNames = &obstacle{"the server's certificate has no subject alternative name, so clients reject it whatever its common name is",
	"have it reissued with the server's host names as subject alternative names, or create one with tidepool cert HOST"}

func hasNoNames(c *x509.Certificate) bool { return len(c.DNSNames)+len(c.IPAddresses) == 0 }

// renewalAdvice is what findingsOf makes of the server's own report.
func renewalAdvice() string {
	d := health.CertificateExpired.Definition()
	return d.Remedy + ": " + d.Command
}

func (e Examination) expiry(part string, leaf *x509.Certificate) Finding {
	renew := renewalAdvice()
	now := e.Now()
	switch {
	case now.After(leaf.NotAfter):
		return problem(part, renew, "the server's certificate expired at %s", leaf.NotAfter.Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return problem(part, "correct this host's clock", "the server's certificate is not valid before %s, and this host's clock shows %s",
			leaf.NotBefore.Format(time.RFC3339), now.Format(time.RFC3339))
	case logins.ExpiresSoon(leaf.NotBefore, leaf.NotAfter, now):
		return mild(problem(part, renew, "the server's certificate expires at %s", leaf.NotAfter.Format(time.RFC3339)))
	}
	return well(part)
}
