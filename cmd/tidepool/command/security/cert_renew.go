package security

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup/localca"
)

// configuredCertificate returns the directory and the hosts with which tidepool cert has created the server's certificate.
func configuredCertificate(load func() (config.Loaded, error)) (dir string, hosts []string, err error) {
	cfg, err := load()
	if err != nil {
		return "", nil, err
	}
	files, ok := cfg.Files()
	if !ok {
		return "", nil, cli.Misuse(errors.New("the configuration has no access.tls_cert: specify its file with --config, or the hosts to renew"))
	}
	file, err := filepath.EvalSymlinks(files.Cert)
	if err == nil {
		file, err = filepath.Abs(file)
	}
	if err != nil {
		return "", nil, err
	}
	dir = filepath.Dir(filepath.Dir(file))
	if hosts, err = issuedHosts(dir, file); err != nil {
		return "", nil, fmt.Errorf("cannot renew %s: %w. If another CA issued it, renew it there. If it is a copy from tidepool cert, "+
			"renew the original with --dir DIR and its hosts, and copy it again", files.Cert, err)
	}
	return dir, hosts, nil
}

// issuedHosts returns the hosts of a certificate, if the CA in dir has signed it, and renewing it for them would replace that very file.
func issuedHosts(dir, file string) ([]string, error) {
	pair, err := tls.LoadX509KeyPair(file, filepath.Join(filepath.Dir(file), "tls.key"))
	if err != nil {
		return nil, err
	}
	hosts := localca.HostsOf(pair.Leaf, file)
	if len(hosts) == 0 || file != filepath.Join(dir, localca.DirName(hosts[0]), "tls.crt") {
		return nil, errors.New("it is not in a directory of tidepool cert")
	}
	caFile := filepath.Join(dir, "ca.crt")
	ca, err := textfile.Read(caFile)
	if err != nil {
		return nil, err
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), CurrentTime: pair.Leaf.NotAfter} // it may have expired
	options.Roots.AppendCertsFromPEM(ca)
	if _, err := pair.Leaf.Verify(options); err != nil {
		return nil, fmt.Errorf("it is not signed by %s", caFile)
	}
	return hosts, nil
}
