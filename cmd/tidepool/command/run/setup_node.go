package run

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
	"github.com/tidepool-oci/tidepool/deploy"
)

// The chart describes the pod that configures a node in environment variables, because an older image would reject unknown flags.
const (
	nodeVariable      = "NODE_NAME"
	daemonSetVariable = "POD_DAEMONSET"
	placementVariable = "POD_PLACEMENT"
)

// keepConfigured maintains a client's files until the command is stopped.
func keepConfigured(cmd *cobra.Command, root, client string, to deploy.Server) error {
	to.Node = os.Getenv(nodeVariable)
	ctx, stop := context.WithCancelCause(context.WithoutCancel(cmd.Context()))
	defer stop(nil)
	defer context.AfterFunc(cmd.Context(), func() { stop(whyStopped(ctx, cmd)) })()
	return unwritable(setup.Keep(ctx, root, client, to, func(d setup.Done) { _ = tell(cmd, d) }, func(problems []string) { cli.Warn(cmd, problems) }))
}

// whyStopped tells an eviction from an uninstall, which a pod cannot do by the signal alone. In doubt the node is restored, because a dead
// address would slow down all its pulls.
func whyStopped(ctx context.Context, cmd *cobra.Command) error {
	daemonSet := os.Getenv(daemonSetVariable)
	if daemonSet == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second) // half of the pod's grace period
	defer cancel()
	placement, err := workloads.Placement(ctx, workloads.ServiceAccountDir, daemonSet)
	if err != nil {
		cli.Warn(cmd, []string{fmt.Sprintf("cannot read the DaemonSet %s, so it counts as removed: %v", daemonSet, err)})
		return nil
	}
	if placement != os.Getenv(placementVariable) {
		return nil
	}
	return setup.ErrStillNeeded
}

// asOnNode rewrites the paths in a pod's message to those that an operator finds on the node.
func asOnNode(root, message string) string {
	if os.Getenv(daemonSetVariable) == "" {
		return message
	}
	return os.Getenv(nodeVariable) + ": " + strings.ReplaceAll(message, path.Join(root, "etc")+"/", "/etc/")
}

const bootScriptStart = `#!/bin/sh
# Makes containerd pull through %s from this node's first image on. Existing files are kept.
set -eu
node=$(uname -n)
put() {
  file=%s/$1
  mkdir -p "${file%%/*}"
  if [ -e "$file" ]; then echo "$file exists, and is kept" >&2; else cat >"$file"; fi
}
`

var registryInURL = regexp.MustCompile(`/v2/([^/"]+)`)

// printBootScript prints a script that writes containerd's files. Files that differ only in the registry share a function, because clouds
// limit user data to as little as 16 KB.
func printBootScript(w io.Writer, to deploy.Server) error {
	dir := deploy.CertsDir("containerd")
	to.Node = "$node"
	var script strings.Builder
	fmt.Fprintf(&script, bootScriptStart, to.URL(), dir)
	if to.CA != "" {
		certificates, err := certificatesIn(to.CA)
		if err != nil {
			return fmt.Errorf("--ca: %w", err)
		}
		fmt.Fprintf(&script, "put '%s/ca.crt' <<'END'\n%sEND\n", to.HostPort(), certificates)
	}
	functions := map[string]string{}
	for _, f := range deploy.Files("containerd", to) {
		template := registryInURL.ReplaceAllLiteralString(f.Text, "/v2/${2:-$1}")
		if functions[template] == "" {
			functions[template] = fmt.Sprint("mirror", len(functions)+1)
			fmt.Fprintf(&script, "%s() {\n  put \"$1/hosts.toml\" <<END\n%sEND\n}\n", functions[template], template)
		}
		arguments := path.Base(path.Dir(f.Path))
		if m := registryInURL.FindStringSubmatch(f.Text); m != nil && m[1] != arguments {
			arguments += " " + m[1]
		}
		fmt.Fprintln(&script, functions[template], arguments)
	}
	_, err := io.WriteString(w, script.String())
	return err
}

// certificatesIn returns only the certificates of a PEM file, so that no key ends up in user data.
func certificatesIn(file string) (certificates []byte, err error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(textfile.PEM(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			certificates = append(certificates, pem.EncodeToMemory(block)...)
		}
	}
	if certificates == nil {
		return nil, fmt.Errorf("specify the file of the CA that signed the server's certificate: %s has %w", file, textfile.ErrNoCertificate)
	}
	return certificates, nil
}
