package twinsim

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/tags"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// operation is something that a client, an operator or a publisher does.
type operation struct {
	name        string
	do          func(*session) error
	usesRuntime bool   // the step's version of containerd does it
	agent       string // of another program that uses the registry API
}

var (
	pull     = &operation{name: "pull", do: (*session).pull, usesRuntime: true}
	push     = &operation{name: "push", do: (*session).push, usesRuntime: true}
	moveTag  = &operation{name: "move the tag of", do: (*session).moveTag}
	export   = &operation{name: "export", do: (*session).export}
	warmList = &operation{name: "warm --list", do: (*session).warmList}
	why      = &operation{name: "why", do: (*session).why}

	pullImpatiently = &operation{name: "interrupt and repeat a pull of", do: (*session).pullImpatiently, usesRuntime: true}
	pullPushed      = &operation{name: "pull the pushed", do: (*session).pullPushed, usesRuntime: true}
	warm            = &operation{name: "warm", do: func(s *session) error { return s.warm(false) }}
	pin             = &operation{name: "pin", do: func(s *session) error { return s.warm(true) }}

	missAttestation = &operation{name: "miss the attestation of", do: (*session).missAttestation, agent: "cosign/v2.5.0 go-containerregistry/v0.20.6"}
	listReferrers   = &operation{name: "list the referrers of", do: (*session).listReferrers, agent: "docker/29.0.0 go/go1.25 os/linux arch/amd64"}
	listTags        = &operation{name: "list the tags of", do: listTagsWith(""), agent: "skopeo/1.20.0"}
	listPageOfTags  = &operation{name: "list a page of the tags of", do: listTagsWith("?n=100"), agent: "crane/v0.20.6 go-containerregistry/v0.20.6"}

	// lookups work best in an outage if their results were cached before.
	lookups  = []*operation{missAttestation, listReferrers, listTags, listPageOfTags, export}
	commands = []*operation{export, why, warmList, {name: "status with", do: (*session).status}}
)

func (s *session) moveTag() error {
	s.publish(s.image)
	return nil
}

// pull makes the requests of containerd, which fetches all blobs at once.
func (s *session) pull() error {
	r, err := s.expect(http.StatusOK, http.MethodHead, s.path("manifests/"+s.image.tag()), nil)
	if err != nil {
		return err
	}
	if s.current.digest, err = content.ParseDigest(r.header.Get("Docker-Content-Digest")); err != nil {
		return err
	}
	return s.pullManifest(s.current.digest)
}

// pullImpatiently gives up on a pull after 30 seconds, and starts over.
func (s *session) pullImpatiently() error {
	s.http.Timeout = 30 * time.Second
	s.client = patientContainerd
	s.http.Transport.(*http.Transport).ResponseHeaderTimeout = 0
	if s.pull() == nil {
		return nil
	}
	s.http.Timeout = 0
	given := s.current.digest
	time.Sleep(time.Second)
	err := s.pull()
	if isDowngrade := s.current.digest != given && s.current.digest == s.firstDigest(); isDowngrade && !given.IsZero() {
		return fmt.Errorf("the node was given %s, and then the earlier image", given)
	}
	return err
}

func (s *session) pullPushed() error {
	base := "/v2/" + s.image.registry + "/" + s.image.repo
	_, err := s.expect(http.StatusOK, http.MethodGet, base+"/manifests/"+tag, nil)
	for _, blob := range build(s.image, 0).Blobs {
		if err == nil {
			_, err = s.expect(http.StatusOK, http.MethodGet, base+"/blobs/"+blob.Digest.String(), nil)
		}
	}
	return err
}

func (s *session) warm(pins bool) error {
	order := fmt.Sprintf(`{"images": [%q], "pin": %t}`, s.fullName(), pins)
	onServer := &http.Client{Transport: s.Admin(s.server).HTTP.Transport}
	defer onServer.CloseIdleConnections()
	res, err := onServer.Post(s.server.AdminURL()+"/api/v1/warm", "application/json", strings.NewReader(order))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	events, err := io.ReadAll(res.Body)
	_, reason, hasFailed := strings.Cut(string(events), `"error":`)
	reason, _, _ = strings.Cut(reason, "\n")
	if hasFailed || res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, reason)
	}
	return err
}

func (s *session) pullManifest(d content.Digest) error {
	body, err := s.get("manifests", d)
	if err != nil {
		return err
	}
	return s.pullParts(body)
}

func (s *session) pullParts(body []byte) error {
	manifest, err := content.ReadManifest(body)
	if err != nil {
		return err
	}
	if len(manifest.Manifests) > 0 {
		return s.pullManifest(manifest.Manifests[0].Digest)
	}
	blobs := manifest.AllBlobs()
	errs := make([]error, len(blobs))
	var downloads sync.WaitGroup
	for i, blob := range blobs {
		downloads.Go(func() { _, errs[i] = s.get("blobs", blob.Digest) })
	}
	downloads.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// push first asks whether each part exists, which makes the server ask the registry whose name the push uses.
func (s *session) push() error {
	built := build(image{repo: s.image.repo}, 0)
	base := "/v2/" + s.image.registry + "/" + s.image.repo
	for _, blob := range built.Blobs {
		if _, err := s.expect(http.StatusNotFound, http.MethodHead, base+"/blobs/"+blob.Digest.String(), nil); err != nil {
			return err
		}
		if err := s.upload(base, blob.Digest, blob.Content.Bytes()); err != nil {
			return err
		}
	}
	if _, err := s.expect(http.StatusNotFound, http.MethodHead, base+"/manifests/"+tag, nil); err != nil {
		return err
	}
	_, err := s.expect(http.StatusCreated, http.MethodPut, base+"/manifests/"+tag, built.Top.Content.Bytes())
	return err
}

func (s *session) upload(base string, d content.Digest, blob []byte) error {
	r, err := s.expect(http.StatusAccepted, http.MethodPost, base+"/blobs/uploads/", nil)
	if err != nil {
		return err
	}
	location, err := url.Parse(r.header.Get("Location"))
	if err != nil {
		return err
	}
	query := location.Query()
	query.Set("digest", d.String())
	_, err = s.expect(http.StatusCreated, http.MethodPut, location.Path+"?"+query.Encode(), blob)
	return err
}

// firstDigest returns the digest of the version that was pulled before the outage.
func (s *session) firstDigest() content.Digest { return s.versionsOf(s.image)[0].digest }

// missAttestation succeeds with 404, which tells a policy engine that the image has no attestation.
func (s *session) missAttestation() error {
	_, err := s.expect(http.StatusNotFound, http.MethodGet, s.path("manifests/sha256-"+s.firstDigest().Hex()+".att"), nil)
	return err
}

func (s *session) listReferrers() error {
	_, err := s.expect(http.StatusOK, http.MethodGet, s.path("referrers/"+s.firstDigest().String()), nil)
	return err
}

func listTagsWith(query string) func(*session) error {
	return func(s *session) error {
		r, err := s.expect(http.StatusOK, http.MethodGet, s.path("tags/list"+query), nil)
		if err == nil && !strings.Contains(string(r.body), `"`+tag+`"`) {
			err = fmt.Errorf("the tag is not in the list %s", r.body)
		}
		return err
	}
}

// export does what the command does, with the same options for its registry client.
func (s *session) export() error {
	name := content.Ref{Registry: s.upstream(), Repo: s.image.repo, Kind: content.KindManifest, Tag: tag}
	conf := upstream.Config{Name: name.Registry, Endpoints: []string{s.server.URL() + "/v2/" + name.Registry}, Reserve: -1}
	source, err := upstream.New([]upstream.Config{conf}, upstream.Options{
		ID: "tidepool-from", NoProxy: true, Hold: time.Hour, Timeouts: upstream.Timeouts{Headers: 10 * time.Minute, Stall: 2 * time.Minute},
		Dial: s.dialFrom(s.address),
	})
	if err != nil {
		return err
	}
	defer source.Close()
	plan, err := bundle.NewPlan(s.t.Context(), bundle.Request{Source: timedSource{source, s}, Images: []bundle.Wanted{{Name: name}}})
	if err != nil {
		return err
	}
	list, _, _, err := plan.Write(s.t.Context(), bundle.Output{Stream: io.Discard, Now: time.Now()})
	if err != nil {
		return fmt.Errorf("%w: %v", err, plan.LeftOut)
	}
	s.current.digest = list.Images[0].Digest
	s.current.isPartial = len(plan.LeftOut) > 0
	s.current.remark = fmt.Sprint(plan.LeftOut)
	return nil
}

// timedSource measures the requests of a command.
type timedSource struct {
	source  content.Source
	session *session
}

func (t timedSource) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	defer t.session.timed("HEAD " + ref.String())()
	return t.source.Resolve(ctx, ref, want)
}

func (t timedSource) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	defer t.session.timed("GET " + ref.String())()
	return t.source.Open(ctx, ref, want)
}

// why succeeds with any explanation, but one without a digest is only partial.
func (s *session) why() (err error) {
	defer s.timed(tags.WhyPath)()
	var doc tags.Explanation
	admin := s.Admin(s.server)
	admin.AsksUpstream = true
	_, err = admin.Call(s.t.Context(), http.MethodGet, tags.WhyPath+"?image="+url.QueryEscape(s.fullName()), nil, &doc)
	s.current.isPartial = doc.Digest == ""
	s.current.remark = strings.Join(doc.Reasons, " ")
	return err
}

func (s *session) status() error {
	const path = "/api/v1/status"
	defer s.timed(path)()
	_, err := s.Admin(s.server).Call(s.t.Context(), http.MethodGet, path, nil, new(health.Status))
	return err
}

func (s *session) warmList() error {
	path := inuse.ListsPath + "/" + strings.TrimPrefix(s.image.repo, "team/")
	defer s.timed(path)()
	ctx, cancel := context.WithTimeout(s.t.Context(), cli.ListTimeout)
	defer cancel()
	admin := s.Admin(s.server)
	status, body, err := admin.AskFor(ctx, http.MethodPut, path, inuse.ListOrder{Images: []string{s.fullName()}}, cli.MaxInventory)
	if err != nil {
		return err
	}
	var doc inuse.ListReplaced
	if _, err := admin.Read(path, status, body, &doc); err != nil {
		return err
	}
	if notKept := append(doc.Skipped, doc.Failed...); len(notKept) > 0 {
		return fmt.Errorf("not kept: %v", notKept)
	}
	return nil
}
