package charttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// A kubelet changes its machine. So its test runs once more in namespaces of its own, where there is only loopback, and where the
// machine's files, cgroups and kernel settings are read-only.

const (
	machineVar = "TIDEPOOL_TEST_MACHINE"
	nodeIP     = "192.0.2.7" // on loopback: a kubelet does not take 127.0.0.1
)

// kernelSettings are those without which a kubelet does not start. It finds them in files that cover the real ones.
var kernelSettings = map[string]string{"vm/overcommit_memory": "1", "vm/panic_on_oom": "0", "kernel/panic": "10", "kernel/panic_on_oops": "1",
	"kernel/keys/root_maxkeys": "1000000", "kernel/keys/root_maxbytes": "25000000"}

// onOwnMachine runs test in such namespaces.
func onOwnMachine(t *testing.T, test func(*testing.T)) {
	if os.Getenv(machineVar) != "" && os.Getpid() == 1 {
		furnishMachine(t)
		test(t)
		return
	}
	bin, err := programtest.Binary()
	must(t, err)
	dir, err := os.MkdirTemp("", "node") // a short name, for those of sockets
	must(t, err)
	defer os.RemoveAll(dir)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=9m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), machineVar+"=1", "TMPDIR="+dir, "TIDEPOOL_BINARY="+bin, "TIDEPOOL_E2E=required")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
		Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS}
	out, err := cmd.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		lacks(t, "a kubelet needs root, and namespaces: %v", err)
	}
	t.Logf("%s", out)
	must(t, err)
}

func furnishMachine(t *testing.T) {
	own, readOnly := os.TempDir(), &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(t, unix.Mount(own, own, "", unix.MS_BIND, ""))
	must(t, unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, readOnly))
	must(t, unix.MountSetattr(unix.AT_FDCWD, own, 0, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}))
	must(t, unix.Mount("proc", "/proc", "proc", 0, ""))
	must(t, unix.Mount("/proc/sys", "/proc/sys", "", unix.MS_BIND, ""))
	must(t, unix.MountSetattr(unix.AT_FDCWD, "/proc/sys", 0, readOnly))
	for name, value := range kernelSettings {
		must(t, unix.Mount(writeFile(t, filepath.Join(own, "sys", name), value), "/proc/sys/"+name, "", unix.MS_BIND, ""))
	}
	for _, dir := range []string{"/run", "/var/lib", "/var/log", "/etc/containerd"} {
		must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	}
	must(t, exec.Command("ip", "link", "set", "lo", "up").Run())
	must(t, exec.Command("ip", "address", "add", nodeIP+"/32", "dev", "lo").Run())
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o700))
	must(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// startContainerd starts one for a kubelet's images, and returns its socket.
func startContainerd(t *testing.T) string {
	const socket = "/run/containerd/containerd.sock"
	writeFile(t, "/etc/containerd/config.toml", `version = 2
disabled_plugins = ["io.containerd.snapshotter.v1.aufs", "io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
containerd = {snapshotter = "native"}
cni = {conf_dir = "/run/cni"}
registry = {config_path = "/etc/containerd/certs.d"}
`)
	p := programtest.Run(t, exec.Command("containerd"))
	must(t, p.Await(t.Context(), "containerd listens", func() bool { return exec.Command("ctr", "--address", socket, "version").Run() == nil }))
	return socket
}

// idleRuntime is a container runtime that has sandboxes, so that a kubelet pulls their images, and runs nothing.
type idleRuntime struct {
	cri.UnimplementedRuntimeServiceServer
	mu        sync.Mutex
	sandboxes []*cri.PodSandbox
}

// startIdleRuntime returns its socket.
func startIdleRuntime(t *testing.T) string {
	l, err := net.Listen("unix", "/run/idle.sock")
	must(t, err)
	s := grpc.NewServer()
	cri.RegisterRuntimeServiceServer(s, new(idleRuntime))
	go func() { _ = s.Serve(l) }() // until Stop
	t.Cleanup(s.Stop)
	return l.Addr().String()
}

func (*idleRuntime) Version(context.Context, *cri.VersionRequest) (*cri.VersionResponse, error) {
	return &cri.VersionResponse{Version: "0.1.0", RuntimeName: "idle", RuntimeVersion: "1.0.0", RuntimeApiVersion: "v1"}, nil
}

func (*idleRuntime) RuntimeConfig(context.Context, *cri.RuntimeConfigRequest) (*cri.RuntimeConfigResponse, error) {
	return &cri.RuntimeConfigResponse{Linux: &cri.LinuxRuntimeConfiguration{CgroupDriver: cri.CgroupDriver_CGROUPFS}}, nil
}

func (*idleRuntime) Status(context.Context, *cri.StatusRequest) (*cri.StatusResponse, error) {
	return &cri.StatusResponse{Status: &cri.RuntimeStatus{
		Conditions: []*cri.RuntimeCondition{{Type: cri.RuntimeReady, Status: true}, {Type: cri.NetworkReady, Status: true}}}}, nil
}

func (r *idleRuntime) RunPodSandbox(_ context.Context, req *cri.RunPodSandboxRequest) (*cri.RunPodSandboxResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := fmt.Sprint(req.Config.Metadata.Uid, "-", len(r.sandboxes))
	r.sandboxes = append(r.sandboxes, &cri.PodSandbox{Id: id, Metadata: req.Config.Metadata, Labels: req.Config.Labels,
		CreatedAt: time.Now().UnixNano()})
	return &cri.RunPodSandboxResponse{PodSandboxId: id}, nil
}

// find returns the sandboxes whose IDs begin with prefix.
func (r *idleRuntime) find(prefix string) []*cri.PodSandbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.sandboxes), func(s *cri.PodSandbox) bool { return !strings.HasPrefix(s.Id, prefix) })
}

func (r *idleRuntime) ListPodSandbox(_ context.Context, req *cri.ListPodSandboxRequest) (*cri.ListPodSandboxResponse, error) {
	return &cri.ListPodSandboxResponse{Items: r.find(req.GetFilter().GetLabelSelector()["io.kubernetes.pod.uid"])}, nil
}

func (r *idleRuntime) PodSandboxStatus(_ context.Context, req *cri.PodSandboxStatusRequest) (*cri.PodSandboxStatusResponse, error) {
	found := r.find(req.PodSandboxId)
	if len(found) == 0 {
		return nil, errors.New("no such sandbox")
	}
	s := found[0]
	return &cri.PodSandboxStatusResponse{Status: &cri.PodSandboxStatus{Id: s.Id, Metadata: s.Metadata, Labels: s.Labels, CreatedAt: s.CreatedAt,
		Linux: &cri.LinuxPodSandboxStatus{Namespaces: &cri.Namespace{Options: &cri.NamespaceOption{Network: cri.NamespaceMode_NODE}}}}}, nil
}

func (*idleRuntime) ListContainers(context.Context, *cri.ListContainersRequest) (*cri.ListContainersResponse, error) {
	return &cri.ListContainersResponse{}, nil
}
