//go:build sigstore

package signaturetest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	protocommon "github.com/sigstore/protobuf-specs/gen/pb-go/common/v1"
	protorekor "github.com/sigstore/protobuf-specs/gen/pb-go/rekor/v1"
	"github.com/sigstore/sigstore-go/pkg/fulcio/certificate"
	"github.com/sigstore/sigstore-go/pkg/testing/ca"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const typeStatement = "application/vnd.in-toto+json"

// proof is a signature with what proves it.
type proof struct {
	value, certificate []byte
	entries            []*protorekor.TransparencyLogEntry
	stamps             []*protocommon.RFC3161SignedTimestamp
}

type object = map[string]any

// repository returns the URL of the repository that the certificate names; "": none.
func (s Signer) repository() string {
	parts := strings.Split(s.Subject, "/")
	if s.Repository != "" || s.NoRepository || len(parts) < 5 {
		return s.Repository
	}
	return strings.Join(parts[:5], "/")
}

// attest signs a statement in an envelope.
func (s Signer) attest(statement []byte) proof {
	s.t.Helper()
	if s.repository() == "" {
		return s.proofOf(s.virtual.AttestAtTimeHashedRekordV2(s.Subject, s.Issuer, statement, time.Now().Add(s.Late)))
	}
	text := fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(typeStatement), typeStatement, len(statement), statement)
	return s.signInPipeline(text, "dsse", func(value, certificate []byte) object {
		return object{"envelopeHash": hashOf(text), "payloadHash": hashOf(statement), "signatures": []object{{"signature": value, "verifier": certificate}}}
	})
}

// sign signs a text.
func (s Signer) sign(text []byte) proof {
	s.t.Helper()
	if s.repository() == "" {
		return s.proofOf(s.virtual.SignAtTime(s.Subject, s.Issuer, text, time.Now().Add(s.Late)))
	}
	return s.signInPipeline(text, "hashedrekord", func(value, certificate []byte) object {
		return object{"data": object{"hash": hashOf(text)}, "signature": object{"content": value, "publicKey": object{"content": certificate}}}
	})
}

func hashOf(text []byte) object {
	return object{"algorithm": "sha256", "value": content.Sum(text).Hex()}
}

// proofOf returns the parts of what the virtual Sigstore has signed.
func (s Signer) proofOf(signed *ca.TestEntity, err error) (p proof) {
	s.t.Helper()
	must(s.t, err)
	parts, noParts := signed.SignatureContent()
	by, noSigner := signed.VerificationContent()
	entries, noEntries := signed.TlogEntries()
	must(s.t, errors.Join(noParts, noSigner, noEntries))
	return s.withTimes(proof{value: parts.Signature(), certificate: by.Certificate().Raw}, entries[0].TransparencyLogEntry())
}

// withTimes adds the entry of the log and a time stamp, unless they are to be left out.
func (s Signer) withTimes(p proof, entry *protorekor.TransparencyLogEntry) proof {
	s.t.Helper()
	stamp, err := s.virtual.TimestampResponse(p.value)
	must(s.t, err)
	if !s.NoEntry {
		p.entries = append(p.entries, entry)
	}
	if !s.NoTime {
		p.stamps = append(p.stamps, &protocommon.RFC3161SignedTimestamp{SignedTimestamp: stamp})
	}
	return p
}

// signInPipeline signs a text with a certificate that names a repository. spec returns what an entry of that kind has in the log.
func (s Signer) signInPipeline(text []byte, kind string, spec func(value, certificate []byte) object) (p proof) {
	s.t.Helper()
	key, noKey := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	subject, noSubject := url.Parse(s.Subject)
	must(s.t, errors.Join(noKey, noSubject))
	field := func(id asn1.ObjectIdentifier, text string) pkix.Extension {
		value, _ := asn1.MarshalWithParams(text, "utf8") // any text can be written
		return pkix.Extension{Id: id, Value: value}
	}
	var err error
	p.certificate, err = x509.CreateCertificate(rand.Reader, &x509.Certificate{
		URIs: []*url.URL{subject}, NotBefore: time.Now(), NotAfter: time.Now().Add(10 * time.Minute),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning},
		ExtraExtensions: []pkix.Extension{field(certificate.OIDIssuerV2, s.Issuer), field(certificate.OIDSourceRepositoryURI, s.repository())},
	}, s.authority, key.Public(), s.key)
	must(s.t, err)
	sum := sha256.Sum256(text)
	p.value, err = ecdsa.SignASN1(rand.Reader, key, sum[:])
	must(s.t, err)
	return s.withTimes(p, s.entry(kind, spec(p.value, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.certificate}))))
}

// entry returns an entry of the log with its proof.
func (s Signer) entry(kind string, spec object) *protorekor.TransparencyLogEntry {
	s.t.Helper()
	body, noBody := json.Marshal(object{"apiVersion": "0.0.1", "kind": kind, "spec": spec})
	log, noLog := s.virtual.RekorLogID()
	included, noProof := s.virtual.GetInclusionProof(body)
	must(s.t, errors.Join(noBody, noLog, noProof))
	id, _ := hex.DecodeString(log)
	top, _ := hex.DecodeString(*included.RootHash)
	return &protorekor.TransparencyLogEntry{
		LogId: &protocommon.LogId{KeyId: id}, KindVersion: &protorekor.KindVersion{Kind: kind, Version: "0.0.1"},
		IntegratedTime: time.Now().Add(s.Late).Unix(), CanonicalizedBody: body,
		InclusionProof: &protorekor.InclusionProof{RootHash: top, TreeSize: 1, Checkpoint: &protorekor.Checkpoint{Envelope: *included.Checkpoint}},
	}
}
