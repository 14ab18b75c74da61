package upstream

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// dockerConfig finds logins in a file of docker's format, which contains them or names credential helpers. The file is
// read again when it changes. No other file and no environment variable is read.
type dockerConfig struct {
	path string

	mu       sync.Mutex // guards all below
	text     []byte
	modified time.Time
	doc      dockerDoc
}

const (
	helperLife  = 5 * time.Minute // what a helper gave is not asked for again so soon; clouds' logins last hours
	helperBytes = 64 << 10

	maxDockerConfig = 16 << 20
)

// dockerLogin returns the login that the file has for a repository of the endpoint at o, or that its credential helper
// gives; an anonymous one if there is none.
func (c *registryClient) dockerLogin(ctx context.Context, o origin, repo string) (credential, error) {
	doc, err := c.docker.load()
	if err != nil {
		return credential{}, err
	}
	l, helper, server := doc.login(o, repo)
	if helper == "" {
		return l, nil
	}
	source := fmt.Sprint(helper, server, doc.revision) // docker login changes the file: then the helper has another answer
	return c.made(ctx, source, o, func(ctx context.Context) (credential, time.Time, error) {
		l, err := runHelper(ctx, helper, server)
		if err != nil {
			err = fmt.Errorf("credential helper %q: %w", helper, err)
		}
		return l, time.Now().Add(helperLife), err
	})
}

// login returns the login for a repository of the endpoint at o, or the credential helper to ask for it, and by which
// name of the server.
func (doc dockerDoc) login(o origin, repo string) (l credential, helper, server string) {
	names := serverNames(o)
	for _, server := range names {
		if helper := doc.CredHelpers[server]; helper != "" {
			return l, helper, server
		}
	}
	if a, ok := doc.lookUp(names, repo); ok {
		return credential{username: a.Username, password: Secret(a.Password), identity: Secret(a.IdentityToken),
			bearer: Secret(a.RegistryToken)}, "", ""
	}
	if o.host == content.HubAPI {
		return l, doc.CredsStore, authn.DefaultAuthKey // what docker itself files it under
	}
	return l, doc.CredsStore, names[0]
}

// serverNames returns the names under which a login for the endpoint at o may stand: its host and port.
func serverNames(o origin) []string {
	if o.host == content.HubAPI && o.port == "443" {
		return dockerNames
	}
	if o.String() == o.hostport() {
		return []string{o.hostport()}
	}
	return []string{o.String(), o.hostport()}
}

// load parses the file if it has changed.
func (d *dockerConfig) load() (dockerDoc, error) {
	name, text, modified, err := d.read()
	if err != nil {
		return dockerDoc{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.text != nil && bytes.Equal(text, d.text) && modified.Equal(d.modified) {
		return d.doc, nil
	}
	doc, err := readDockerDoc(text)
	if err != nil {
		return dockerDoc{}, fmt.Errorf("%s: %w", name, err)
	}
	doc.revision = d.doc.revision + 1
	d.text = text
	d.modified = modified
	d.doc = doc
	return doc, nil
}

// read reads the path itself, or the file in it if it is a mounted Secret of type kubernetes.io/dockerconfigjson or docker's own directory.
func (d *dockerConfig) read() (name string, text []byte, modified time.Time, err error) {
	if text, modified, err = textfile.ReadLatest(d.path, maxDockerConfig); !errors.Is(err, syscall.EISDIR) {
		return d.path, text, modified, err
	}
	for _, name := range []string{".dockerconfigjson", "config.json"} {
		name = filepath.Join(d.path, name)
		if text, modified, err = textfile.ReadLatest(name, maxDockerConfig); !errors.Is(err, fs.ErrNotExist) {
			return name, text, modified, err
		}
	}
	return "", nil, time.Time{}, fmt.Errorf("there is no .dockerconfigjson and no config.json in %s", d.path)
}

// runHelper runs docker-credential-NAME as docker does: with the server on standard input and a JSON document on
// standard output. Its output is never shown, because it may contain the secret.
func runHelper(ctx context.Context, name, server string) (credential, error) {
	if strings.ContainsAny(name, `/\`) {
		return credential{}, errors.New("its name has characters that are not allowed")
	}
	var out bounded
	cmd := exec.CommandContext(ctx, "docker-credential-"+name, "get")
	cmd.Stdin, cmd.Stdout = strings.NewReader(server), &out
	cmd.WaitDelay = time.Second
	if err := cmd.Run(); err != nil {
		if strings.HasPrefix(strings.TrimSpace(out.String()), "credentials not found") {
			return credential{}, nil
		}
		return credential{}, fmt.Errorf("docker-credential-%s get: %w", name, err)
	}
	var doc struct{ Username, Secret string }
	if err := json.Unmarshal(out.Bytes(), &doc); err != nil {
		return credential{}, errors.New("its output is not JSON")
	}
	if doc.Username == "<token>" { // the helpers' word for an identity token
		return credential{identity: Secret(doc.Secret)}, nil
	}
	return credential{username: doc.Username, password: Secret(doc.Secret)}, nil
}

// bounded is a buffer with a size limit.
type bounded struct{ bytes.Buffer }

var errTooMuch = errors.New("too much output")

func (b *bounded) Write(p []byte) (int, error) {
	if b.Len()+len(p) > helperBytes {
		return 0, errTooMuch
	}
	return b.Buffer.Write(p)
}
