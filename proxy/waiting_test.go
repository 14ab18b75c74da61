package proxy

import "testing"

func TestClientsWithHeaderTimeoutAreRecognized(t *testing.T) {
	const docker = "docker/29.5.0 go/go1.26.3 os/linux arch/amd64"
	for agent, want := range map[string]bool{
		"containerd/v2.3.0":           true,
		"containerd/2.4.3+unknown":    true,
		"containerd/v2.10.1-k3s1":     true,
		"containerd/v3.0.0-beta.0":    true,
		"containerd/v2.2.5":           false,
		"containerd/1.7.27":           false,
		"containerd/4ac6c20.m":        false,
		"containerd/":                 false,
		"buildkit/v0.26":              false,
		"tidepool/2.3.0":              false,
		docker + " storage-driver/v3": false,
		docker + " containerd-client/2.3.1+unknown storage-driver/overlayfs": true,
		docker + " containerd-client/2.2.0 storage-driver/overlayfs":         false,
	} {
		if got := hasHeaderTimeout(agent); got != want {
			t.Errorf("%q: got %v, want %v", agent, got, want)
		}
	}
}
