package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Rival describes where to run a server that tidepool is compared with. In configurations and arguments, the placeholders DIR, LISTEN,
// ORIGIN and SCHEME expand to its fields.
type Rival struct {
	Dir    string // for its configuration, data and log
	Listen string // host:port
	Origin string // host:port of the registry that it caches, if any
	TLS    bool   // towards both the clients and the origin; Dir must hold the files of [WriteCertificate]
}

// Command writes config to a file in Dir, unless file is empty, and returns the command that runs the program.
func (r Rival) Command(program, file, config string, args ...string) (*exec.Cmd, error) {
	path, err := Installed(program)
	if err != nil {
		return nil, err
	}
	expand := strings.NewReplacer("DIR", r.Dir, "LISTEN", r.Listen, "ORIGIN", r.Origin, "SCHEME", Scheme(r.TLS)).Replace
	cmd := exec.Command(path)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, expand(arg))
	}
	cmd.Env = append(programtest.Environment(r.Dir), "OTEL_TRACES_EXPORTER=none") // distribution 3 exports traces by default
	if file == "" {
		return cmd, nil
	}
	return cmd, writeFile(r.Dir, file, []byte(expand(config)))
}

// OnDisk is the storage of a distribution that keeps its data in Dir.
const OnDisk = "{filesystem: {rootdirectory: DIR/data}}"

// Distribution returns the command for distribution, with the given YAML value of its "storage" key. It is a pull-through cache if the
// rival has an origin.
func (r Rival) Distribution(program, storage string) (*exec.Cmd, error) {
	config := "version: 0.1\nlog: {level: error, accesslog: {disabled: true}}\nstorage: " + storage + "\nhttp:\n  addr: LISTEN\n  secret: none\n"
	if r.TLS {
		config += "  tls: {certificate: DIR/" + CertFile + ", key: DIR/" + KeyFile + "}\n"
	}
	if r.Origin != "" {
		config += "proxy: {remoteurl: SCHEMEORIGIN}\n"
	}
	return r.Command(program, "config.yml", config, "serve", "DIR/config.yml")
}

// Zot returns the command for zot as a pull-through cache of the registry at a URL, which revalidates tags after ttl. Its settings are the
// fastest that its documentation offers. It can stream downloads to clients only from a registry with TLS.
func (r Rival) Zot(upstream string, ttl time.Duration) (*exec.Cmd, error) {
	type object = map[string]any
	host, port, err := net.SplitHostPort(r.Listen)
	if err != nil {
		return nil, err
	}
	listener := object{"address": host, "port": port, "compat": []string{"docker2s2"}}
	if r.TLS {
		listener["tls"] = object{"cert": "DIR/" + CertFile, "key": "DIR/" + KeyFile}
	}
	hasTLS := strings.HasPrefix(upstream, "https:")
	config, err := json.Marshal(object{
		"storage": object{"rootDirectory": "DIR/data", "gc": false, "dedupe": false},
		"http":    listener,
		"log":     object{"level": "error"},
		"extensions": object{"sync": object{"enable": true, "registries": []object{{
			"urls": []string{upstream}, "tlsVerify": hasTLS, "onDemand": true, "stream": hasTLS, "reqConcurrent": 30,
			"manifestCheckInterval": ttl.String(), "syncLegacyCosignTags": false,
		}}}},
	})
	if err != nil {
		return nil, err
	}
	return r.Command("zot", "config.json", string(config), "serve", "DIR/config.json")
}

// Nginx returns the command for nginx with the given configuration.
func (r Rival) Nginx(config string) (*exec.Cmd, error) {
	return r.Command("nginx", "nginx.conf", config, "-p", "DIR", "-c", "DIR/nginx.conf", "-e", "log")
}

// Start runs the command that prepare returns, on a free address and in a new directory below Dir. It waits for a response to plain HTTP.
func (r Rival) Start(ctx context.Context, prepare func(Rival) (*exec.Cmd, error)) (listen string, p *programtest.Process, err error) {
	if r.Dir, err = os.MkdirTemp(r.Dir, "rival-"); err != nil {
		return "", nil, err
	}
	if r.Listen, err = origintest.FreeAddress(); err != nil {
		return "", nil, err
	}
	cmd, err := prepare(r)
	if err != nil {
		return "", nil, err
	}
	if p, err = programtest.Start(cmd, filepath.Join(r.Dir, "log")); err != nil {
		return "", nil, err
	}
	if err := p.Await(ctx, "a response on "+r.Listen, func() bool { return programtest.Answers("http://" + r.Listen + "/v2/") }); err != nil {
		p.Kill()
		return "", nil, err
	}
	return r.Listen, p, nil
}

// Installed returns the path of the first program that exists. It also searches /usr/sbin, which is often only in root's PATH.
func Installed(programs ...string) (string, error) {
	for _, program := range programs {
		for _, name := range []string{program, "/usr/sbin/" + program} {
			if path, err := exec.LookPath(name); err == nil {
				return path, nil
			}
		}
	}
	return "", fmt.Errorf("not installed: no %s in PATH", strings.Join(programs, " or "))
}
