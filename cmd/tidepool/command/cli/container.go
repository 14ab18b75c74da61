package cli

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// InContainer reports whether this process runs in a container of Docker or Podman. Kubernetes' runtimes do not count.
func InContainer() bool {
	_, docker := os.Stat("/.dockerenv")
	_, podman := os.Stat("/run/.containerenv")
	return (docker == nil || podman == nil) && os.Getenv("KUBERNETES_SERVICE_HOST") == ""
}

// withOwnerHint names the container's user in a message about file permissions. On the host, nothing shows who that is.
func withOwnerHint(message string) string {
	if !strings.Contains(message, fs.ErrPermission.Error()) || os.Getuid() <= 0 || !InContainer() {
		return message
	}
	return fmt.Sprintf("%s\nThis container runs as user %d. For a mounted file or directory, run on the host: sudo chown -R %[2]d PATH",
		message, os.Getuid())
}
