package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// signedPushes runs servers on which ann may push, everybody may pull, and all images need a signature and three days.
type signedPushes struct {
	t       *testing.T
	key     signer
	members []*pool
}

func (s *signedPushes) configuration(more string) string {
	dir := s.t.TempDir()
	new(ruled).accounts(s.t, dir)
	return fmt.Sprintf(`access: {htpasswd: %s/users, rules: [{who: anyone, may: [pull, admin]}, {who: "user:ann", may: [push, delete]}]}
upstreams: {apps.test: {type: hosted}, docker.io: {push: true}}
admit: {rules: [{on: [apps.test/**, docker.io/**], age: 3d, if_none: refuse, signed_by: [{key_file: %s}]}]}
%s`, dir, s.key.file, more)
}

// push uploads a manifest and its blobs at a member, after the probes that clients send.
func (s *signedPushes) push(w *pool, name, tag string, manifest []byte, blobs ...[]byte) content.Digest {
	s.t.Helper()
	for _, blob := range blobs {
		d := content.Sum(blob)
		if probe := w.do(http.MethodHead, "/v2/"+name+"/blobs/"+d.String(), as("ann")...); probe.status != http.StatusOK {
			probe.is(s.t, http.StatusNotFound)
			w.send(http.MethodPost, "/v2/"+name+"/blobs/uploads/?digest="+d.String(), blob, as("ann")...).is(s.t, http.StatusCreated)
		}
	}
	d := content.Sum(manifest)
	if tag == "" {
		tag = d.String()
	}
	m, _ := content.ReadManifest(manifest) // the test has written it
	w.send(http.MethodPut, at(name, tag), manifest, append(as("ann"), "Content-Type", m.MediaType)...).is(s.t, http.StatusCreated)
	return d
}

func (s *signedPushes) pushImage(w *pool, name, tag string, layer []byte) []byte {
	s.t.Helper()
	config := []byte(`{"os":"linux"}`)
	manifest := manifestOf(desc{"config": descOf(content.TypeConfig, config)}, layer)
	s.push(w, name, tag, manifest, config, layer)
	return manifest
}

// sign pushes a signature under cosign's tag, or as a referrer.
func (s *signedPushes) sign(w *pool, by signer, name string, image content.Digest, asReferrer bool) {
	s.t.Helper()
	text, _ := json.Marshal(desc{"critical": desc{"image": desc{"docker-manifest-digest": image}, "type": "cosign container image signature"}})
	layer := descOf("application/vnd.dev.cosign.simplesigning.v1+json", text)
	layer["annotations"] = desc{"dev.cosignproject.cosign/signature": by.sign(text)}
	fields, tag := desc{"layers": []desc{layer}}, "sha256-"+image.Hex()+".sig"
	if asReferrer {
		fields["subject"], tag = desc{"mediaType": indexType, "digest": image, "size": 7}, ""
	}
	s.push(w, name, tag, manifestOf(fields), []byte("{}"), text)
}

// expect checks the status that a client gets from every member.
func (s *signedPushes) expect(status int, method string, headers []string, paths ...string) {
	s.t.Helper()
	for i, w := range s.members {
		for _, path := range paths {
			if a := w.do(method, path, headers...); a.status != status {
				s.t.Errorf("member %d, %s %s with %q: got %v %s, want %d", i, method, path, headers, a, a.body, status)
			}
		}
	}
}

// check pushes an index, signs it, and checks who gets it before and after.
func (s *signedPushes) check(name string, asReferrer bool) {
	first, last := s.members[0], s.members[len(s.members)-1]
	layer := []byte("the layer of " + name)
	image := s.pushImage(first, name, "", layer)
	entry := descOf(imageType, image)
	entry["platform"] = desc{"os": "linux", "architecture": "amd64"}
	index := s.push(first, name, "1", indexOf(nil, entry))
	disguise := "sha256-" + content.Sum(image).Hex() + ".sig"
	s.push(first, name, disguise, image)
	paths := []string{at(name, content.Sum(image).String()), at(name, index.String()), at(name, "1")}

	runtime := append(as("ann"), asRuntime...)
	s.expect(http.StatusOK, http.MethodGet, as("ann"), paths...)
	s.expect(http.StatusOK, http.MethodHead, runtime, paths...)
	s.expect(http.StatusForbidden, http.MethodGet, runtime, paths...)
	s.expect(http.StatusForbidden, http.MethodGet, append(as("ann"), "User-Agent", "tidepool/1.6.0", "Via", "1.1 site"), paths...)
	s.expect(http.StatusForbidden, http.MethodHead, as("bob"), paths...)
	s.sign(last, newSigner(s.t, "other.pub"), name, index, asReferrer)
	s.expect(http.StatusForbidden, http.MethodGet, nil, append(paths, at(name, disguise))...)
	if a := first.get("/v2/" + name + "/blobs/" + index.String()); a.status == http.StatusOK {
		s.t.Errorf("%s: the unsigned index is served as a blob", name)
	}
	retag := fmt.Sprintf(`{"image": "%s@%s", "tag": "stable"}`, name, index)
	last.order(http.MethodPost, "/api/v1/tag", retag).includes(s.t, "sign the image")

	s.sign(last, s.key, name, index, asReferrer)
	slices.Reverse(paths) // in the order of a pull
	s.expect(http.StatusOK, http.MethodGet, asRuntime, append(paths, "/v2/"+name+"/blobs/"+content.Sum(layer).String())...)
	last.order(http.MethodPost, "/api/v1/tag", retag).is(s.t, http.StatusOK)

	unsigned := s.pushImage(last, name, "2", []byte("another layer"))
	s.expect(http.StatusForbidden, http.MethodGet, nil, at(name, "2"))
	first.send(http.MethodDelete, at(name, content.Sum(unsigned).String()), nil, as("ann")...).is(s.t, http.StatusAccepted)
}

func (s *signedPushes) checkAll() {
	for _, registry := range []string{"apps.test", "docker.io"} {
		s.check(registry+"/team/by-tag", false)
		s.check(registry+"/team/by-referrer", true)
	}
}

func TestPushedImagesNeedTheirSignature(t *testing.T) {
	testenv.Slow(t)
	for name, more := range map[string]string{"online": "", "offline": "offline: true", "with a bucket": ""} {
		bubble(t, name, func(t *testing.T) {
			s := &signedPushes{t: t, key: newSigner(t, "key.pub")}
			p := plan{file: s.configuration(more)}
			if name == "with a bucket" {
				p.net = new(origintest.Net)
				p = withBucket(new(deployed.MemoryBucket), p)
			}
			s.members = []*pool{inBubble(t, origintest.New(), p)}
			s.checkAll()
		})
	}
}

// TestPushedImagesNeedTheirSignatureAtEveryMember has three members, so that one has no replica.
func TestPushedImagesNeedTheirSignatureAtEveryMember(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, more := range map[string]string{"online": "", "offline": "offline: true"} {
		t.Run(name, func(t *testing.T) {
			s := &signedPushes{t: t, key: newSigner(t, "key.pub")}
			s.members = membersOf(t, origintest.New(), 3, s.configuration(more))
			s.checkAll()
		})
	}
}

// TestPushPermissionOpensOnlyPushedImages also checks that a push cannot replace a registry's signed image unnoticed.
func TestPushPermissionOpensOnlyPushedImages(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		s := &signedPushes{t: t, key: newSigner(t, "key.pub")}
		w := inBubble(t, o, plan{file: strings.Replace(s.configuration(""), "age: 3d, if_none: refuse, ", "", 1)})
		s.members = []*pool{w}
		w.pulls("1", s.key.publish(o, 0))
		time.Sleep(time.Second)
		s.pushImage(w, "docker.io/"+repo, "1", []byte("a layer"))
		w.isRefused(t, "not signed", manifestPath("1"))

		cached := o.PutImage(repo, "2", origintest.Spec{Seed: 1})
		s.expect(http.StatusForbidden, http.MethodGet, as("ann"), manifestPath("2"), digestPath(cached.Top.Digest), blobPath(cached.Blobs[0].Digest))
		s.sign(w, s.key, "docker.io/"+repo, cached.Top.Digest, false)
		w.pulls("2", cached)
	})
}

func TestSignedByExemptsImportRecords(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		rule := "{on: '**', signed_by: [{key_file: " + newSigner(t, "key.pub").file + "}]}"
		w := inBubble(t, origintest.New(), plan{file: "admit: {rules: [" + rule + "]}"})
		records := content.Ref{Registry: content.ListsRegistry, Repo: "lists", Kind: content.KindManifest, Tag: "1"}
		if w.store.RequiresSignature(records) {
			t.Errorf("%s needs a signature, so import cannot read it", records)
		}
		if records.Registry = "docker.io"; !w.store.RequiresSignature(records) {
			t.Errorf("%s needs no signature", records)
		}
	})
}
