//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
)

// client is a container runtime. It unpacks what it pulls.
type client struct {
	pull, remove func(ctx context.Context, image string) error
}

// clients start the programs that are first in PATH.
var clients = map[string]func(context.Context, *host) (client, error){
	"containerd": startKubeletsContainerd,
	"ctr":        startCtr,
	"docker":     startDocker,
	"podman":     startPodman,
}

// isPlain reports whether an image is pulled from a cache, which has no TLS.
func isPlain(image string) bool { return strings.HasPrefix(image, "127.0.0.1:") }

// startContainerd starts a daemon and returns its socket.
func startContainerd(ctx context.Context, h *host, name string) (socket string, _ error) {
	socket = h.path(name + ".sock")
	config := fmt.Sprintf(`version = 2
root = %q
state = %q
disabled_plugins = ["io.containerd.internal.v1.opt"]
[grpc]
address = %q
[plugins."io.containerd.grpc.v1.cri".cni]
conf_dir = %q
`, h.path(name+"-root"), h.path(name+"-state"), socket, h.path(name+"-cni"))
	if err := h.write(name+".toml", config); err != nil {
		return "", err
	}
	daemon := h.command(context.Background(), "containerd", "--config", h.path(name+".toml"))
	return socket, h.start(ctx, name, daemon, func() bool { return h.run(ctx, "ctr", "-a", socket, "version") == nil })
}

// startKubeletsContainerd pulls through the CRI, as the kubelet does.
func startKubeletsContainerd(ctx context.Context, h *host) (client, error) {
	socket, err := startContainerd(ctx, h, "containerd")
	if err != nil {
		return client{}, err
	}
	transport := &http.Transport{Protocols: new(http.Protocols), DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	method := func(name string) func(context.Context, string) error {
		return func(ctx context.Context, image string) error { return callCRI(ctx, transport, name, image) }
	}
	isReady := func() bool { return method("ImageStatus")(ctx, "none") == nil }
	return client{method("PullImage"), method("RemoveImage")}, h.processes[len(h.processes)-1].Await(ctx, "the CRI is ready", isReady)
}

// callCRI calls a method of the image service. Its requests have an ImageSpec as their first field, whose own first field is the name. That
// is too little to need gRPC's library.
func callCRI(ctx context.Context, transport http.RoundTripper, method, image string) error {
	firstField := func(value []byte) []byte {
		return append(binary.AppendUvarint([]byte{1<<3 | 2}, uint64(len(value))), value...)
	}
	message := firstField(firstField([]byte(image)))
	frame := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://containerd/runtime.v1.ImageService/"+method, bytes.NewReader(frame))
	if err != nil {
		return err
	}
	req.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, res.Body)
	if err = errors.Join(err, res.Body.Close()); err == nil && res.Trailer.Get("Grpc-Status") != "0" {
		err = fmt.Errorf("%s %s: %s", method, image, cmp.Or(res.Trailer.Get("Grpc-Message"), res.Header.Get("Grpc-Message")))
	}
	return err
}

// startCtr pulls with the resolver in ctr, which must be of containerd 2. The daemon may be older.
func startCtr(ctx context.Context, h *host) (client, error) {
	socket, err := startContainerd(ctx, h, "ctr")
	return client{
		pull: func(ctx context.Context, image string) error {
			return h.run(ctx, "ctr", "-a", socket, "images", "pull", "--local", "--skip-metadata", "--max-concurrent-downloads", "3",
				fmt.Sprint("--plain-http=", isPlain(image)), image)
		},
		remove: func(ctx context.Context, image string) error {
			return h.run(ctx, "ctr", "-a", socket, "images", "remove", "--sync", image)
		},
	}, err
}

func startDocker(ctx context.Context, h *host) (client, error) {
	address := "unix://" + h.path("docker.sock")
	docker := func(ctx context.Context, args ...string) error {
		return h.run(ctx, slices.Concat([]string{"docker", "-H", address}, args)...)
	}
	if err := h.write("daemon.json", "{}"); err != nil {
		return client{}, err
	}
	daemon := h.command(context.Background(), "dockerd", "--config-file", h.path("daemon.json"), "-H", address, "-p", h.path("docker.pid"),
		"--data-root", h.path("docker"), "--exec-root", h.path("exec"), "--bridge=none", "--iptables=false", "--ip6tables=false", "--ip-forward=false")
	return client{
		pull:   func(ctx context.Context, image string) error { return docker(ctx, "pull", "-q", image) },
		remove: func(ctx context.Context, image string) error { return docker(ctx, "rmi", image) },
	}, h.start(ctx, "dockerd", daemon, func() bool { return docker(ctx, "version") == nil })
}

func startPodman(_ context.Context, h *host) (client, error) {
	podman := func(ctx context.Context, args ...string) error {
		return h.run(ctx, slices.Concat([]string{"podman", "--root", h.path("podman"), "--runroot", "/run/podman", "--storage-driver", "overlay",
			"--events-backend", "none", "--cgroup-manager", "cgroupfs", "--network-config-dir", h.path("podman-networks")}, args)...)
	}
	return client{
		pull: func(ctx context.Context, image string) error {
			return podman(ctx, "pull", "-q", fmt.Sprint("--tls-verify=", !isPlain(image)), image)
		},
		remove: func(ctx context.Context, image string) error { return podman(ctx, "rmi", image) },
	}, nil
}
