package security

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup/localca"
)

// certGuide says how to use a certificate. Commands are lists of arguments, so that programs need not parse them.
type certGuide struct {
	Schema int `json:"schema"`
	localca.Issued
	Serve   []string            `json:"serve"`
	Setup   map[string][]string `json:"setup"` // by client
	host    string              // by which clients reach the server
	address string              // HOST:PORT of the server
	listen  string              // where it must listen for them; "": where it listens already
	service string              // the configuration file of the packaged service; "": this host has none
}

// setupClients are the clients of `tidepool setup` that the output names, with the programs that read the same files.
var setupClients = []struct{ client, programs string }{
	{"docker", "docker"},
	{"containerd", "containerd"},
	{"podman", "podman, buildah, skopeo"},
	{"crio", "CRI-O"},
	{"buildkit", "BuildKit"},
}

// newCertGuide returns the guide for a server that clients reach by hosts, and that listens at an address.
func newCertGuide(issued localca.Issued, hosts []string, listen string) certGuide {
	g := certGuide{Schema: 1, Issued: issued, Serve: []string{"tidepool", "serve"}, Setup: map[string][]string{}, host: clientHost(hosts)}
	bound, port, err := net.SplitHostPort(listen)
	if err != nil {
		port = "5000"
	}
	if isLoopback(bound) && !isLoopback(g.host) {
		g.listen = ":" + port
		g.Serve = append(g.Serve, "--listen", g.listen)
	}
	g.Serve = append(g.Serve, "--tls-cert", issued.Server.Cert, "--tls-key", issued.Server.Key)
	g.address = net.JoinHostPort(g.host, port)
	for _, c := range setupClients {
		g.Setup[c.client] = []string{"tidepool", "setup", c.client, "--write", "--address", "https://" + g.address, "--ca", issued.Authority.Cert}
	}
	return g
}

// anyName stands for the * of a wildcard name in commands.
const anyName = "NAME"

// clientHost returns the first host that is no wildcard name, because clients need one that they can connect to.
func clientHost(hosts []string) string {
	for _, host := range hosts {
		if !strings.HasPrefix(host, "*") {
			return host
		}
	}
	return strings.Replace(hosts[0], "*", anyName, 1)
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

func (g certGuide) print(w io.Writer) error {
	table := cli.Columns(w)
	fmt.Fprintf(table, "CA\t%s\t%s\n", g.Authority.Cert, state(g.Authority))
	fmt.Fprintf(table, "certificate\t%s\t%s, for %s\n", g.Server.Cert, state(g.Server), strings.Join(g.Hosts, ", "))

	if g.service != "" {
		fmt.Fprintf(table, "\nLet the group tidepool read the certificate and its key, add this to %s, and restart the service:\n", g.service)
	} else {
		fmt.Fprintf(table, "\nStart the server with the certificate:\n  %s\nor add this to its configuration file:\n", shellLine(g.Serve))
	}
	if g.listen != "" {
		fmt.Fprintf(table, "  listen: %q\n", g.listen)
	}
	fmt.Fprintf(table, "  access:\n    tls_cert: %q\n    tls_key: %q\n", g.Server.Cert, g.Server.Key)

	fmt.Fprint(table, "\nConfigure clients to trust the CA and pull through the server. On another host, copy ca.crt there first.\n")
	if strings.HasPrefix(g.host, anyName) {
		fmt.Fprintf(table, "Replace %s with the server's host name.\n", anyName)
	}
	for _, c := range setupClients {
		fmt.Fprintf(table, "  %s\t%s\n", c.programs, shellLine(g.Setup[c.client]))
	}

	fmt.Fprintf(table, "\nWith authentication, users who start builds must trust the CA too, because BuildKit has the build client request the "+
		"token:\n  buildctl\t%s …\n  docker buildx\tuses the operating system's trust store\n",
		shellLine([]string{"buildctl", "build", "--registry-auth-tlscontext", "host=" + g.address + ",ca=" + g.Authority.Cert}))
	fmt.Fprint(table, "\nAdd the CA to the operating system's trust store (as root), for curl, crane, helm and others:\n")
	for _, s := range systemTrust {
		fmt.Fprintf(table, "  %s\t%s\n", s.system, fmt.Sprintf(s.command, cli.ShellWord(g.Authority.Cert)))
	}
	return table.Flush()
}

// systemTrust has the commands that add an authority to those of an operating system.
var systemTrust = []struct{ system, command string }{
	{"Debian, Ubuntu, Alpine", "cp %s /usr/local/share/ca-certificates/tidepool.crt && update-ca-certificates"},
	{"Fedora, RHEL", "cp %s /etc/pki/ca-trust/source/anchors/tidepool.crt && update-ca-trust"},
	{"macOS", "security add-trusted-cert -d -k /Library/Keychains/System.keychain %s"},
	{"Windows", "certutil -addstore Root %s"},
}

func state(p localca.Pair) string {
	what := "kept"
	if p.Created {
		what = "new"
	}
	return what + ", expires " + p.Expires.Format(time.DateOnly)
}

func shellLine(args []string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = cli.ShellWord(arg)
	}
	return strings.Join(words, " ")
}
