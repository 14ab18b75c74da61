package scenario

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// signer signs images as cosign does.
type signer struct {
	*ecdsa.PrivateKey
	file string // with the public key
}

func newSigner(t *testing.T, name string) signer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}), 0o600); err != nil {
		t.Fatal(err)
	}
	return signer{key, file}
}

func (s signer) sign(text []byte) []byte {
	sum := sha256.Sum256(text)
	value, _ := ecdsa.SignASN1(rand.Reader, s.PrivateKey, sum[:])
	return value
}

const signedPredicate = "https://sigstore.dev/cosign/sign/v1"

// bundle puts a signature as cosign 3 writes it: of a statement about an image, in a manifest that refers to that image.
func (s signer) bundle(o *origintest.Origin, image, said content.Digest, predicate string) {
	const kind, payloadType = "application/vnd.dev.sigstore.bundle.v0.3+json", "application/vnd.in-toto+json"
	payload, _ := json.Marshal(desc{"_type": "https://in-toto.io/Statement/v1", "predicateType": predicate, "subject": []desc{{"digest": desc{"sha256": said.Hex()}}}})
	value := s.sign(fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(payloadType), payloadType, len(payload), payload))
	text, _ := json.Marshal(desc{"mediaType": kind, "dsseEnvelope": desc{"payloadType": payloadType, "payload": payload, "signatures": []desc{{"sig": value}}}})
	o.PutBlob(repo, origintest.Bytes(text))
	o.PutBlob(repo, origintest.Bytes([]byte("{}")))
	o.PutManifest(repo, "", imageType, origintest.Bytes(manifestOf(desc{"artifactType": kind, "layers": []desc{descOf(kind, text)},
		"subject": desc{"mediaType": indexType, "digest": image.String(), "size": 7}})))
}

// tag puts a signature as older versions of cosign write it, under a tag.
func (s signer) tag(o *origintest.Origin, image, said content.Digest) {
	text := fmt.Appendf(nil, `{"critical":{"image":{"docker-manifest-digest":%q},"type":"cosign container image signature"}}`, said)
	layer := descOf("application/vnd.dev.cosign.simplesigning.v1+json", text)
	layer["annotations"] = desc{"dev.cosignproject.cosign/signature": s.sign(text)}
	config := []byte(`{"architecture":""}`)
	o.PutBlob(repo, origintest.Bytes(text))
	o.PutBlob(repo, origintest.Bytes(config))
	o.PutManifest(repo, "sha256-"+image.Hex()+".sig", imageType, origintest.Bytes(manifestOf(desc{
		"config": descOf("application/vnd.oci.image.config.v1+json", config), "layers": []desc{layer}})))
}

// isRefused checks that a client is refused, and sees the reason in the status line.
func (w *pool) isRefused(t *testing.T, reason string, paths ...string) {
	t.Helper()
	for _, path := range paths {
		for _, method := range []string{http.MethodHead, http.MethodGet} {
			res, err := w.ask(t.Context(), method, path, "User-Agent", "docker/29.0")
			if err != nil {
				t.Fatal(err)
			}
			_ = res.Body.Close()
			if !strings.HasPrefix(res.Status, "403 "+reason) {
				t.Errorf("%s %s: %s", method, path, res.Status)
			}
		}
		w.get(path).refuses(t, http.StatusForbidden, "UNSUPPORTED")
	}
}

// TestSignedImages checks that only images with the right signature are served, wherever the registry has it, and that no byte of a
// layer of another one is fetched.
func TestSignedImages(t *testing.T) {
	testenv.Slow(t)
	for _, noReferrers := range []bool{false, true} {
		bubble(t, fmt.Sprintf("without the referrers API: %t", noReferrers), func(t *testing.T) {
			o := origintest.New()
			o.Behave(origintest.Manners{NoReferrers: noReferrers})
			right, wrong := newSigner(t, "right.pub"), newSigner(t, "wrong.pub")
			w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + right.file + "}]}]}"})
			put := func(n uint64) *origintest.Image {
				return o.PutImage(repo, fmt.Sprint(n), origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: n})
			}
			for n, sign := range []func(image content.Digest){
				func(d content.Digest) { right.bundle(o, d, d, signedPredicate) },
				func(d content.Digest) { right.tag(o, d, d) },
				func(d content.Digest) { wrong.bundle(o, d, d, signedPredicate); right.tag(o, d, d) },
			} {
				image := put(uint64(n))
				sign(image.Top.Digest)
				w.get(blobPath(image.Blobs[0].Digest)).refuses(t, http.StatusForbidden, "UNSUPPORTED") // nobody knows yet what it belongs to
				w.pulls(fmt.Sprint(n), image)
				w.get(digestPath(image.Variants[1].Manifest.Digest)).is(t, http.StatusOK)
			}
			other := put(50)
			for n, sign := range []func(image content.Digest){
				func(content.Digest) {},
				func(d content.Digest) { wrong.bundle(o, d, d, signedPredicate); wrong.tag(o, d, d) },
				func(d content.Digest) {
					right.bundle(o, d, other.Top.Digest, signedPredicate)
					right.tag(o, d, other.Top.Digest)
				},
				func(d content.Digest) { right.bundle(o, d, d, "https://spdx.dev/Document") },
			} {
				image := put(uint64(100 + n))
				sign(image.Top.Digest)
				v := image.Variants[0]
				w.isRefused(t, "not signed by the key right.pub", manifestPath(fmt.Sprint(100+n)), digestPath(image.Top.Digest), digestPath(v.Manifest.Digest),
					blobPath(v.Layers[0].Digest))
				if sent := o.Sent(v.Layers[0].Digest); len(sent) > 0 {
					t.Errorf("%d: the registry has sent %v of a layer", n, sent)
				}
			}

			if x := w.store.Stats(); x.RefusedUnsigned[0] == 0 || x.RefusedNew[0] > 0 {
				t.Errorf("%+v", x)
			}

			late := put(200)
			w.isRefused(t, "not signed by", manifestPath("200"))
			if a := w.order("POST", "/api/v1/admit", `{"image":"app:200","because":"urgent"}`); a.status == http.StatusOK ||
				!strings.Contains(string(a.body), "sign the image") {
				t.Errorf("an order admits an unsigned image: %s", a.body)
			}
			right.bundle(o, late.Top.Digest, late.Top.Digest, signedPredicate)
			time.Sleep(2 * time.Minute)
			w.pulls("200", late)
		})
	}
}

// TestSignaturesAreServed checks that clients can check signatures themselves, and that an outage is no refusal.
func TestSignaturesAreServed(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		key := newSigner(t, "a.pub")
		w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', age: 3d, if_none: serve, signed_by: [{key_file: " + key.file + "}]}]}"})
		image := o.PutImage(repo, "1", origintest.Spec{})
		d := image.Top.Digest
		key.tag(o, d, d)
		key.bundle(o, d, d, signedPredicate)
		w.pulls("1", image)

		list := w.get("/v2/" + repo + "/referrers/" + d.String())
		list.is(t, http.StatusOK)
		var found struct{ Manifests []struct{ Digest string } }
		if err := json.Unmarshal(list.body, &found); err != nil || len(found.Manifests) != 1 {
			t.Fatalf("%v: %s", err, list.body)
		}
		for _, path := range []string{manifestPath(found.Manifests[0].Digest), manifestPath("sha256-" + d.Hex() + ".sig")} {
			a := w.get(path)
			a.is(t, http.StatusOK)
			w.get(digestPath(content.Sum(a.body))).is(t, http.StatusOK)
			var m struct {
				Layers []struct{ Digest content.Digest }
			}
			if err := json.Unmarshal(a.body, &m); err != nil || len(m.Layers) != 1 {
				t.Fatalf("%v: %s", err, a.body)
			}
			w.get(blobPath(m.Layers[0].Digest)).is(t, http.StatusOK)
		}

		unknown := o.PutImage(repo, "2", origintest.Spec{Seed: 1})
		o.When(origintest.Where(func(r *origintest.Request) bool { return r.Ref != unknown.Top.Digest.String() && r.Ref != "2" })).Status(http.StatusInternalServerError)
		w.get(manifestPath("2")).refuses(t, http.StatusBadGateway, "UNAVAILABLE")
		w.pulls("1", image)
	})
}

// TestImagesAsSignatures checks that an unsigned image is refused that looks as if it belonged to an image: by its tag, or by its subject
// and a type of its configuration that Docker takes for an image's.
func TestImagesAsSignatures(t *testing.T) {
	testenv.Slow(t)
	for rule, reason := range map[string]string{"signed_by: [{key_file: KEY}]": "not signed by", "age: 3d": "new here"} {
		bubble(t, reason, func(t *testing.T) {
			o := origintest.New()
			rule := strings.Replace(rule, "KEY", newSigner(t, "a.pub").file, 1)
			w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', " + rule + "}]}"})
			o.PutImage(repo, "old", origintest.Spec{})
			w.get(manifestPath("old")) // otherwise the whole repository is new
			time.Sleep(4 * day)
			for n, platforms := range [][]string{{"linux/amd64"}, {"linux/amd64", "linux/arm64"}} {
				for i, ending := range []string{"", ".sig", ".att"} {
					image := o.PutImage(repo, "new", origintest.Spec{Platforms: platforms, Seed: uint64(10*n + i + 1)})
					d, v := image.Top.Digest, image.Variants[0]
					tag := "sha256-" + d.Hex() + ending
					o.Tag(repo, tag, d)
					for range 2 {
						w.isRefused(t, reason, digestPath(d), digestPath(v.Manifest.Digest), blobPath(v.Layers[0].Digest))
						w.head(manifestPath(tag))
						w.get(manifestPath(tag))
					}
				}
			}
			for n, kind := range []string{"application/octet-stream", "text/html", "application/json"} {
				image := o.PutImage(repo, "", origintest.Spec{Seed: uint64(100 + n)})
				layer := image.Variants[0].Layers[0].Digest
				text := manifestOf(desc{"mediaType": "application/vnd.docker.distribution.manifest.v2+json",
					"config":  desc{"mediaType": kind, "digest": image.Variants[0].Config.Digest.String(), "size": image.Variants[0].Config.Size},
					"layers":  []desc{{"mediaType": "application/vnd.docker.image.rootfs.diff.tar.gzip", "digest": layer.String(), "size": 7}},
					"subject": desc{"mediaType": imageType, "digest": image.Top.Digest.String(), "size": 7}})
				o.PutManifest(repo, "", "application/vnd.docker.distribution.manifest.v2+json", origintest.Bytes(text))
				w.isRefused(t, reason, digestPath(content.Sum(text)), blobPath(layer))
			}
		})
	}
}

// TestSignatureAmongStatements checks that the signature of an image is found that has a new report of a scanner each day.
func TestSignatureAmongStatements(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o, key := origintest.New(), newSigner(t, "a.pub")
		w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + key.file + "}]}]}"})
		image := o.PutImage(repo, "1", origintest.Spec{})
		report := func(n int) {
			o.PutManifest(repo, "", imageType, origintest.Bytes(manifestOf(desc{"artifactType": "application/vnd.dev.sigstore.bundle.v0.3+json",
				"annotations": desc{"dev.sigstore.bundle.predicateType": "https://cosign.sigstore.dev/attestation/vuln/v1", "day": fmt.Sprint(n)},
				"subject":     desc{"mediaType": imageType, "digest": image.Top.Digest.String(), "size": 7}})))
		}
		for n := range 60 {
			report(n)
		}
		key.bundle(o, image.Top.Digest, image.Top.Digest, signedPredicate)
		for n := range 60 {
			report(100 + n)
		}
		w.pulls("1", image)
	})
}

// TestSignatureInAListWithoutAnnotations checks that a signature is found wherever it is among reports that the list does not tell from it.
func TestSignatureInAListWithoutAnnotations(t *testing.T) {
	testenv.Slow(t)
	for _, x := range []struct{ before, after, reads int }{{0, 49, 1}, {0, 120, 1}, {120, 0, 2}, {60, 60, 121}} {
		bubble(t, fmt.Sprint(x.before, " and ", x.after), func(t *testing.T) {
			o, key := origintest.New(), newSigner(t, "a.pub")
			w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + key.file + "}]}]}"})
			image := o.PutImage(repo, "1", origintest.Spec{})
			d := image.Top.Digest
			key.tag(o, content.Sum(nil), d)
			signed := w.get(manifestPath("sha256-" + content.Sum(nil).Hex() + ".sig")).body
			var list []desc
			for n := range x.before + x.after {
				report := manifestOf(desc{"annotations": desc{"day": fmt.Sprint(n)}})
				o.PutManifest(repo, "", imageType, origintest.Bytes(report))
				list = append(list, descOf(imageType, report))
			}
			o.PutManifest(repo, "sha256-"+d.Hex(), indexType, origintest.Bytes(indexOf(nil, slices.Insert(list, x.before, descOf(imageType, signed))...)))
			o.Forget()
			w.pulls("1", image)
			if n := o.Count(origintest.Manifest, origintest.GET); n > x.reads+4 {
				t.Errorf("%d manifests were read", n)
			}
		})
	}
}

// TestSignaturesInAnotherRepository checks signatures where COSIGN_REPOSITORY puts them, at the image's registry and at another one.
func TestSignaturesInAnotherRepository(t *testing.T) {
	for _, registry := range []string{"docker.io", "ghcr.io"} {
		bubble(t, registry, func(t *testing.T) {
			o, key := origintest.New(), newSigner(t, "a.pub")
			w := inBubble(t, o, plan{registries: map[string]string{"docker.io": "http://hub.test", "ghcr.io": "http://hub.test"},
				file: "admit: {rules: [{on: '**', signatures_in: " + registry + "/" + repo + ", signed_by: [{key_file: " + key.file + "}]}]}"})
			var digests []content.Digest
			for seed := range uint64(3) {
				digests = append(digests, o.PutImage("acme/app", fmt.Sprint(seed), origintest.Spec{Seed: seed}).Top.Digest)
			}
			key.tag(o, digests[0], digests[0])
			key.bundle(o, digests[1], digests[1], signedPredicate)
			key.tag(o, digests[2], digests[0])
			w.get(at("acme/app", "0")).is(t, http.StatusOK)
			w.get(at("acme/app", "1")).is(t, http.StatusOK)
			w.isRefused(t, "not signed", at("acme/app", "2"))
		})
	}
}

func TestPushedImagesSkipQuarantineButNotRecalls(t *testing.T) {
	t.Parallel()
	for name, check := range map[string]string{
		"age":      "age: 3d, if_none: refuse",
		"approval": "age: forever, if_none: refuse",
	} {
		bubble(t, name, func(t *testing.T) {
			w := inBubble(t, origintest.New(), plan{
				file: "access: {open: true}\nupstreams: {apps.corp: {type: hosted}, docker.io: {push: true}}\n" +
					"admit: {rules: [{on: '**', " + check + "}]}",
			})
			for _, name := range []string{"apps.corp/team/app", "docker.io/team/app"} {
				manifest := w.image(name, "1", "the layer of "+name)
				digest := content.Sum(manifest).String()
				w.has(name+"/manifests/1", manifest)
				w.has(name+"/manifests/"+digest, manifest)
				w.recall(name, digest, "")
				w.isRecalled(t, at(name, "1"), at(name, digest))
			}
		})
	}
}
