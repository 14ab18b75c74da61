//go:build sigstore

package signaturetest

import (
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"maps"
	"testing"
	"time"

	protobundle "github.com/sigstore/protobuf-specs/gen/pb-go/bundle/v1"
	protocommon "github.com/sigstore/protobuf-specs/gen/pb-go/common/v1"
	protodsse "github.com/sigstore/protobuf-specs/gen/pb-go/dsse"
	"github.com/sigstore/sigstore-go/pkg/root"
	"github.com/sigstore/sigstore-go/pkg/testing/ca"
	"github.com/sigstore/sigstore-go/pkg/tlog"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/signature"
)

// Sigstore gives out certificates, and has logs.
type Sigstore struct {
	t       testing.TB
	virtual *ca.VirtualSigstore

	// The virtual one cannot write a repository into a certificate, so pipelines have an authority of their own.
	authority *x509.Certificate
	key       *ecdsa.PrivateKey
}

// New returns a Sigstore with keys of its own.
func New(t testing.TB) Sigstore {
	t.Helper()
	virtual, err := ca.NewVirtualSigstore()
	must(t, err)
	authority, key, err := ca.GenerateRootCa()
	must(t, err)
	return Sigstore{t, virtual, authority, key}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Root returns the trusted_root.json. The certificates have no proof of a log, so it has none for them unless that is what is tested.
func (s Sigstore) Root(withCertificateLog bool) []byte {
	s.t.Helper()
	var certificateLogs map[string]*root.TransparencyLog
	if withCertificateLog {
		certificateLogs = withRawIDs(s.virtual.CTLogs())
	}
	pipelines := &root.FulcioCertificateAuthority{Root: s.authority, ValidityPeriodStart: s.authority.NotBefore, ValidityPeriodEnd: s.authority.NotAfter}
	trusted, err := root.NewTrustedRoot(root.TrustedRootMediaType01, append(s.virtual.FulcioCertificateAuthorities(), pipelines), certificateLogs,
		s.virtual.TimestampingAuthorities(), withRawIDs(s.virtual.RekorLogs()))
	must(s.t, err)
	text, err := trusted.MarshalJSON()
	must(s.t, err)
	return text
}

// withRawIDs decodes the IDs, which a file has as bytes.
func withRawIDs(logs map[string]*root.TransparencyLog) map[string]*root.TransparencyLog {
	logs = maps.Clone(logs)
	for id, log := range logs {
		log.ID, _ = hex.DecodeString(id)
	}
	return logs
}

// Signer signs with certificates for a subject that an issuer knows.
type Signer struct {
	Sigstore
	Issuer, Subject string
	Repository      string // the URL of that whose pipeline signs; "": the one in the subject
	NoRepository    bool   // the certificate names none, as that of a person

	NoEntry, NoTime bool          // leave out the entry of the log, and the time stamp
	Late            time.Duration // when the signature comes into the log
}

// Predicate is what cosign sign writes.
const Predicate = "https://sigstore.dev/cosign/sign/v1"

// Bundle returns a signature as cosign 3 writes it: of a statement about an image.
func (s Signer) Bundle(image content.Digest, predicate string) signature.Signature {
	s.t.Helper()
	statement, err := json.Marshal(map[string]any{"_type": "https://in-toto.io/Statement/v1", "predicateType": predicate,
		"subject": []any{map[string]any{"digest": map[string]string{image.Algorithm(): image.Hex()}}}})
	must(s.t, err)
	signed := s.attest(statement)
	const kind = "application/vnd.dev.sigstore.bundle.v0.3+json"
	text, err := protojson.Marshal(&protobundle.Bundle{
		MediaType: kind,
		VerificationMaterial: &protobundle.VerificationMaterial{
			Content:     &protobundle.VerificationMaterial_Certificate{Certificate: &protocommon.X509Certificate{RawBytes: signed.certificate}},
			TlogEntries: signed.entries, TimestampVerificationData: &protobundle.TimestampVerificationData{Rfc3161Timestamps: signed.stamps}},
		Content: &protobundle.Bundle_DsseEnvelope{DsseEnvelope: &protodsse.Envelope{PayloadType: typeStatement, Payload: statement,
			Signatures: []*protodsse.Signature{{Sig: signed.value}}}},
	})
	must(s.t, err)
	return signature.Signature{MediaType: kind, Data: text}
}

// Simple returns a signature as cosign 2 writes it: of a short text, with the proof in annotations.
func (s Signer) Simple(image content.Digest) signature.Signature {
	s.t.Helper()
	text, err := json.Marshal(map[string]any{"critical": map[string]any{"image": map[string]string{"docker-manifest-digest": image.String()},
		"type": "cosign container image signature"}})
	must(s.t, err)
	signed := s.sign(text)
	annotations := map[string]string{
		signature.AnnotationValue:         base64.StdEncoding.EncodeToString(signed.value),
		"dev.sigstore.cosign/certificate": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed.certificate})),
	}
	annotate := func(key string, value any) {
		text, err := json.Marshal(value)
		must(s.t, err)
		annotations[key] = string(text)
	}
	for _, entry := range signed.entries {
		payload := tlog.RekorPayload{Body: entry.CanonicalizedBody, IntegratedTime: entry.IntegratedTime, LogIndex: entry.LogIndex,
			LogID: hex.EncodeToString(entry.LogId.KeyId)}
		promise, err := s.virtual.RekorSignPayload(payload)
		must(s.t, err)
		annotate("dev.sigstore.cosign/bundle", map[string]any{"SignedEntryTimestamp": promise, "Payload": payload})
	}
	for _, stamp := range signed.stamps {
		annotate("dev.sigstore.cosign/rfc3161timestamp", map[string]any{"SignedRFC3161Timestamp": stamp.SignedTimestamp})
	}
	return signature.Signature{MediaType: signature.TypeSimple, Data: text, Annotations: annotations}
}
