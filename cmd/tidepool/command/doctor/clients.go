package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
)

// clients looks at the files of clients on this machine that lead to a tidepool, whoever has written them.
func (e Examination) clients(ctx context.Context) (found []Finding) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	a := asker{e, ctx, map[string]answer{}}
	for _, c := range setup.Installed(e.Root) {
		found = append(found, a.installed(c)...)
	}
	for _, m := range setup.Mirrors(e.Root) {
		found = append(found, a.mirror(m)...)
	}
	return found
}

// Client looks at the files of one client, and returns those that lead to a tidepool with what keeps the client from pulling there.
func (e Examination) Client(ctx context.Context, name string) (leads []setup.Mirror, problems []Finding) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	a := asker{e, ctx, map[string]answer{}}
	for _, m := range setup.MirrorsOf(e.Root, name) {
		for _, f := range a.mirror(m) {
			if f.Problem == "" {
				leads = append(leads, m)
			} else {
				problems = append(problems, f)
			}
		}
	}
	return leads, problems
}

// asker asks each server once.
type asker struct {
	e     Examination
	ctx   context.Context
	known map[string]answer
}

type answer struct {
	tidepool, registry bool
	hasLogins          bool
}

func (a asker) ask(at string) answer {
	got, ok := a.known[at]
	if ok {
		return got
	}
	res, err := a.e.get(a.ctx, at+"/v2/", anyCertificate())
	if err == nil {
		_ = res.Body.Close()
		got.tidepool = res.Header.Get("X-Request-Id") != ""
		got.hasLogins = res.StatusCode == http.StatusUnauthorized
		got.registry = got.tidepool || res.StatusCode != http.StatusNotFound && res.StatusCode != http.StatusBadRequest
	}
	a.known[at] = got
	return got
}

// installed looks at a file that setup has written.
func (a asker) installed(c setup.Installation) (found []Finding) {
	part, again := "client "+c.Client, fmt.Sprintf("run tidepool setup %s --write", c.Client)
	if c.Err != nil {
		return []Finding{problem(part, "correct the file, and "+again, "%v", c.Err)}
	}
	if !a.ask(c.URL()).tidepool {
		return []Finding{problem(part, again+" --address with the server's address, or start the server there",
			"%s points to %s, where no tidepool is responding", c.File, c.URL())}
	}
	for _, why := range c.Others {
		found = append(found, problem(part, "correct that file", "%s points to %s, but %s", c.File, c.Address, why))
	}
	if len(c.Others) == 0 {
		found = append(found, well(part))
	}
	return found
}

// mirror looks at a server in a client's file. One that is no tidepool is another mirror, and none of our business.
func (a asker) mirror(m setup.Mirror) []Finding {
	part, again := "client "+m.Client, fmt.Sprintf("correct the file, or run tidepool setup %s --write", m.Client)
	if m.Err != nil {
		return []Finding{problem(part, again, "%s: %v", m.File, m.Err)}
	}
	other := otherScheme(m.URL)
	switch got := a.ask(m.URL); {
	case got.tidepool && !m.Alone && !slices.Contains([]string{"buildkit", "buildx"}, m.Client) && a.e.Config.HasAlone(m.Registry):
		return []Finding{problem(part, fmt.Sprintf("run tidepool setup %s --write again", m.Client),
			"because of %s, it also contacts the host %s and sends it credentials, although only tidepool has these images", m.File, m.Registry)}
	case got.tidepool && m.Fault != nil:
		return []Finding{problem(part, again, "%s points to %s, but %v", m.File, m.URL, m.Fault)}
	case got.tidepool:
		return append(a.anonymousPulls(part, m), a.registry(part, again, m))
	case a.ask(other).tidepool:
		return []Finding{problem(part, again, "%s points to %s, but the tidepool there is at %s", m.File, m.URL, other)}
	case !got.registry:
		return []Finding{problem(part, again+"; or start the server there", "%s points to %s for images of %s, but no registry is responding there",
			m.File, m.URL, cmp.Or(m.Registry, "all registries"))}
	}
	return nil
}

// anonymousPulls warns if Docker's mirror wants credentials from this host. It requests a tag list, which needs the same permission as a
// pull but does not count against Docker Hub's limit.
func (a asker) anonymousPulls(part string, m setup.Mirror) []Finding {
	isHubMirror := m.Client == "docker" && m.Registry == "docker.io" && !m.Alone
	if !isHubMirror || !a.ask(m.URL).hasLogins {
		return nil
	}
	ctx, cancel := context.WithTimeout(a.ctx, patience/4) // an allowed request may wait for the upstream, and other checks follow
	defer cancel()
	res, err := a.e.get(ctx, m.URL+"/v2/library/alpine/tags/list?n=0", anyCertificate())
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized {
		return nil
	}
	return []Finding{mild(problem(part, "allow those pulls with an access rule for anyone or for this host's network, or use prefixed image names",
		"%s requires credentials for images such as alpine, but docker does not log in to a mirror and pulls them from Docker Hub", m.URL))}
}

// registry asks a tidepool whether the names that the client sends stand for a registry that it has.
func (a asker) registry(part, again string, m setup.Mirror) Finding {
	if m.Registry == "" || strings.Contains(m.Registry, "*") {
		return well(part)
	}
	res, err := a.e.get(a.ctx, m.URL+about.AboutPath+"?name="+url.QueryEscape(path.Join(m.Prefix, "any/image")), anyCertificate())
	if err != nil {
		return well(part)
	}
	defer res.Body.Close()
	var doc about.About
	_ = json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&doc) // an older one says nothing
	switch {
	case doc.NameError != "":
		return problem(part, "add the registry to that server, or remove it from the file", "%s redirects %s to %s, which reports: %s",
			m.File, m.Registry, m.URL, doc.NameError)
	case m.Prefix == "" && m.Registry != "docker.io" && strings.HasPrefix(doc.Name, "docker.io/"):
		return problem(part, again, "%s redirects %s to %s without the suffix /%[2]s, so images of docker.io are pulled instead",
			m.File, m.Registry, m.URL)
	}
	return well(part)
}
