package setup

import (
	"embed"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/deploy"
)

// Scripted are the clients for which Script makes a script.
var Scripted = []string{"containerd", "docker", "podman", "crio", "k3s", "buildkit"}

// scriptParts has what all scripts begin with, and the functions of single clients.
//
//go:embed script
var scriptParts embed.FS

// scriptStart begins each script. All is in a function, so that nothing runs if only a part of the script arrives.
const scriptStart = `#!/bin/sh
# Makes %[1]s on this machine pull through %[3]s.
# It changes only files that tidepool has written. To undo it, put "-s -- --undo" behind "sh".
main() {
client=%[1]s registries='%[2]s' address='%[7]s' host='%[4]s' port=%[5]s
next='%[6]s'
`

const scriptLocate = `
locate
[ "$home" ] || [ "$(id -u)" = 0 ] || stop "only root can write the files of $client: end the line with | sudo sh"
`

const scriptEnd = `
[ "$undo" ] || check
[ "$undo$left$wrong" != 00 ] || echo "$next"
exit $((left | wrong))
}
main "$@"
`

// plainURL matches an address that is only itself in a shell and in clients' files.
var plainURL = regexp.MustCompile(`^https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$`)

// Script returns a shell script that makes a client on another machine pull through a server, and takes that back. authority is the
// certificate that the client has to trust, in PEM; empty: it trusts the server already.
func Script(name string, to deploy.Server, authority string) (string, error) {
	if !slices.Contains(Scripted, name) {
		return "", fmt.Errorf("there is no script for %q, only for %s", name, strings.Join(Scripted, ", "))
	}
	if !plainURL.MatchString(to.URL()) {
		return "", fmt.Errorf("%q is not the address of a server: correct access.url", to.URL())
	}
	if err := (client{name: name}).canUse(to); err != nil {
		return "", err
	}
	host, port, _ := net.SplitHostPort(strings.ToLower(to.HostPort()))
	var s strings.Builder
	fmt.Fprintf(&s, scriptStart, name, strings.Join(to.Names(), " "), to.URL(), host, port, next[name], to.Address)
	for _, part := range []string{"head", strings.Replace(name, "crio", "podman", 1)} {
		text, _ := scriptParts.ReadFile("script/" + part + ".sh") // not each client has one
		s.Write(text)
	}
	s.WriteString(scriptLocate)
	if !to.Fallback {
		s.WriteString(`[ "$undo" ] || warn_of_logins` + "\n")
	}
	if authority != "" {
		to.CA = deploy.CAFile(name, to)
		s.WriteString(putFile("put", to.CA, authority))
		if name == "docker" {
			s.WriteString(keychain)
		}
	}
	put := "put"
	if name == "podman" || name == "crio" {
		put = "put_tables"
	}
	for _, f := range deploy.Files(name, to) {
		s.WriteString(putFile(put, f.Path, f.Text))
	}
	fmt.Fprintf(&s, "\nremove_outdated '%s'", deploy.CertsDir(name))
	return s.String() + scriptEnd, nil
}

// endOfText ends the texts in a script. No file of a client has such a line.
const endOfText = "END-OF-TEXT"

// putFile returns the lines that write a file with one of the script's functions.
func putFile(function, path, text string) string {
	return fmt.Sprintf("\n%s '%s' <<'%s'\n%s%[3]s\n", function, path, endOfText, ended(text))
}

// keychain makes Docker Desktop trust the authority: it takes over what macOS trusts.
const keychain = `if [ "$(uname)" = Darwin ] && [ -z "$undo" ]; then
  sudo security add-trusted-cert -d -r trustRoot -k /Library/Keychains/System.keychain "$file"
fi
`
