package setup

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

const (
	registriesMain = "/etc/containers/registries.conf"
	registriesDir  = registriesMain + ".d"
	vendorMain     = "/usr/share/containers/registries.conf"
)

// machineAndUser returns the two places in which Podman and CRI-O look for their files.
func (c client) machineAndUser() (machine, user client) {
	machine = client{root: c.root}
	user = client{root: filepath.Join(c.root, "root"), home: true}
	if home, err := os.UserHomeDir(); c.isHere() && err == nil {
		machine.root = "/"
		user.root = home
	}
	return machine, user
}

// registriesConfs returns the files that podman or CRI-O reads, in order. Later ones take precedence.
func (c client) registriesConfs() []string {
	machine, user := c.machineAndUser()
	switch {
	case !c.sortsDropInsByName(machine):
		return confsByDirectory(machine, user)
	case c.onlyConf() != "":
		return []string{c.onlyConf()}
	}
	return c.confsByName(machine, user)
}

// onlyConf returns the file that the environment has Podman 6 read instead of all others, or "".
func (c client) onlyConf() string {
	if c.name != "podman" || !c.isHere() {
		return ""
	}
	return os.Getenv("CONTAINERS_REGISTRIES_CONF")
}

// sortsDropInsByName reports whether the client finds its files as Podman 6 does. If there is no podman to ask, the sign is
// the distribution's registries.conf in /usr/share, where earlier versions do not look.
func (c client) sortsDropInsByName(machine client) bool {
	if c.name == "podman" && c.isHere() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		out, _ := exec.CommandContext(ctx, "podman", "--version").Output()
		var major int
		if _, err := fmt.Sscanf(string(out), "podman version %d.", &major); err == nil {
			return major >= 6
		}
	}
	return machine.find(vendorMain) != ""
}

// confsByDirectory returns the machine's files and then the user's, even root's. A user's registries.conf disables all the machine's files.
func confsByDirectory(machine, user client) (files []string) {
	owners := []client{machine, user}
	if user.find(registriesMain) != "" {
		owners = owners[1:]
	}
	if main := owners[0].find(registriesMain); main != "" {
		files = append(files, main)
	}
	for _, owner := range owners {
		files = append(files, dropInsOf(owner.find(registriesDir))...)
	}
	return files
}

// confsByName returns the first registries.conf that exists, and then the drop-ins of all directories, sorted by file name. Of several
// with one name, only the user's or else the most specific one is read.
func (c client) confsByName(machine, user client) (files []string) {
	own := user.find("/etc/containers")
	uid := 0
	if c.isHere() && c.name == "podman" {
		uid = os.Geteuid()
		if config := os.Getenv("XDG_CONFIG_HOME"); config != "" {
			own = filepath.Join(config, "containers")
		}
	}
	main := machine.find(registriesMain, vendorMain)
	var dirs []string
	if own != "" {
		dirs = append(dirs, filepath.Join(own, "registries.conf.d"))
		if file := filepath.Join(own, "registries.conf"); exists(file) {
			main = file
		}
	}
	names := []string{"rootful.conf.d", "conf.d"}
	if uid > 0 {
		names = []string{"rootless.conf.d/" + strconv.Itoa(uid), "rootless.conf.d", "conf.d"}
	}
	for _, base := range []string{"/etc", "/usr/share"} {
		for _, name := range names {
			dirs = append(dirs, machine.find(base+"/containers/registries."+name))
		}
	}
	byName := map[string]string{}
	for _, dir := range slices.Backward(dirs) {
		for _, file := range dropInsOf(dir) {
			byName[filepath.Base(file)] = file
		}
	}
	if main != "" {
		files = append(files, main)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		files = append(files, byName[name])
	}
	return files
}

// dropInsOf returns the drop-ins in a directory, or none if dir is empty.
func dropInsOf(dir string) []string {
	if dir == "" {
		return nil
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.conf"))
	return files
}

// whyUnread explains why podman or CRI-O does not read tidepool's drop-in. It is empty if it does, or if there is none.
func (c client) whyUnread() string {
	ours := c.find(registriesDir + "/tidepool.conf")
	if ours == "" || c.name != "podman" && c.name != "crio" {
		return ""
	}
	files := c.registriesConfs()
	if slices.Contains(files, ours) {
		return ""
	}
	if slices.Equal(files, []string{c.onlyConf()}) {
		return fmt.Sprintf("podman reads only %s, because CONTAINERS_REGISTRIES_CONF is set: unset it, or copy %s into that file", files[0], ours)
	}
	if i := slices.IndexFunc(files, func(file string) bool { return filepath.Base(file) == filepath.Base(ours) }); i >= 0 {
		return fmt.Sprintf("%s reads %s instead: rename or remove that file", c.name, files[i])
	}
	if c.home || len(files) == 0 {
		return fmt.Sprintf("%s does not read %s: move it to $XDG_CONFIG_HOME/containers/registries.conf.d", c.name, ours)
	}
	return fmt.Sprintf("%s reads %s instead: move that to %s, or remove it", c.name, files[0], filepath.Dir(ours))
}
