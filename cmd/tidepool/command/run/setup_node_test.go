package run

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/deploy"
)

func TestBootScriptWritesWhatSetupWould(t *testing.T) {
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	const certificate = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, []byte(certificate+strings.ReplaceAll(certificate, "CERTIFICATE", "PRIVATE KEY")), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, to := range []deploy.Server{
		{Address: "pool:5000"},
		{Address: "https://pool:5000", Second: "https://pool:5000", CA: ca, Fallback: true, AnyUpstream: true,
			Registries: []string{"apps.corp", "docker.io", "registry.corp:8443"}, Hosted: []string{"apps.corp"}},
	} {
		root := t.TempDir()
		later := to
		later.Second = "" // a second boot must keep the files
		for _, server := range []deploy.Server{to, later} {
			var script strings.Builder
			if err := printBootScript(&script, server); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.Command("sh", "-c", strings.ReplaceAll(script.String(), "/etc/", root+"/etc/")).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		to.Node = hostname
		want := deploy.Files("containerd", to)
		if to.CA != "" {
			want = append(want, deploy.File{Path: deploy.CAFile("containerd", to), Text: certificate})
		}
		for _, f := range want {
			if got, err := os.ReadFile(root + f.Path); string(got) != f.Text {
				t.Errorf("%s: %v\n%s\nwant\n%s", f.Path, err, got, f.Text)
			}
		}
	}
}
