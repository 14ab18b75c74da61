package airgap

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// Receipt says what an import has left at a site. It is a text file of the form of a bundle.Inventory, with the rest in comments, so
// tidepool export of every version takes it as what the site has.
type Receipt struct {
	Received       time.Time
	Lists          []ListNumber // of the files that were imported
	There          []string     // images of these files that the site has, with their digests
	Lacks          []string     // those that it does not have whole
	Removed        []string     // images that were deleted
	Deltas         bool         // the program that wrote it can import deltas
	UnpackedDeltas bool         // also those of zstd and uncompressed layers
	Have           bundle.Inventory
	Signer         ed25519.PublicKey // set by ReadReceipt
}

// ListNumber names a list.
type ListNumber struct {
	Name   string `json:"name"`
	Number int64  `json:"number"`
	Signer string `json:"signer"` // the fingerprint of its key; "": it is not signed
}

// Comments of a receipt.
const (
	titleKey     = "Receipt of tidepool import, for tidepool export"
	receivedKey  = "received"
	deltasKey    = "deltas"
	listKey      = "list"
	thereKey     = "has"
	lacksKey     = "lacks"
	removedKey   = "removed"
	signerKey    = "signer"
	signatureKey = "signature"
)

// The formats of deltas. A receipt names those that its program reads, separated by spaces.
const gzipDeltas, unpackedDeltas = "1", "2"

// Text returns the receipt, signed by a key.
func (r *Receipt) Text(key ed25519.PrivateKey) ([]byte, error) {
	var b bytes.Buffer
	say := func(key, value string) { fmt.Fprintf(&b, "# %s: %s\n", key, value) }
	say(titleKey, "--have")
	say(receivedKey, r.Received.UTC().Format(time.RFC3339))
	if r.Deltas && r.UnpackedDeltas {
		say(deltasKey, gzipDeltas+" "+unpackedDeltas)
	} else if r.Deltas {
		say(deltasKey, gzipDeltas)
	}
	for _, l := range r.Lists {
		say(listKey, fmt.Sprintf("%d %s %s", l.Number, l.Signer, l.Name))
	}
	for _, part := range []struct {
		key  string
		rows []string
	}{{thereKey, r.There}, {lacksKey, r.Lacks}, {removedKey, r.Removed}} {
		for _, image := range part.rows {
			say(part.key, image)
		}
	}
	if err := r.Have.Write(&b, r.Received); err != nil {
		return nil, err
	}
	say(signerKey, base64.StdEncoding.EncodeToString(key.Public().(ed25519.PublicKey)))
	say(signatureKey, base64.StdEncoding.EncodeToString(ed25519.Sign(key, signed(b.Bytes()))))
	return b.Bytes(), nil
}

// signed returns the part of a text that its signature is for. Editors, mail and other systems change the spaces at the ends of lines.
func signed(text []byte) []byte {
	var b bytes.Buffer
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && !bytes.HasPrefix(line, []byte("# "+signatureKey+": ")) {
			b.Write(line)
			b.WriteByte('\n')
		}
	}
	return b.Bytes()
}

// IsReceipt reports whether a file is a receipt, whatever has happened to it.
func IsReceipt(text []byte) bool {
	text, err := textfile.Decode(text)
	return err == nil && bytes.Contains(text, []byte("# "+titleKey))
}

// ReadReceipt reads a receipt and checks its signature. With trusted keys it must be by one of them.
func ReadReceipt(text []byte, trusted []ed25519.PublicKey) (*Receipt, error) {
	text, err := textfile.Decode(text)
	if err != nil {
		return nil, err
	}
	r, signature := &Receipt{}, []byte(nil)
	for line := range strings.Lines(string(text)) {
		key, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "# "), ": ")
		if !ok || !strings.HasPrefix(strings.TrimSpace(line), "# ") {
			continue
		}
		if key == signatureKey {
			signature, err = base64.StdEncoding.DecodeString(value)
		} else {
			err = r.read(key, value)
		}
		if err != nil {
			return nil, fmt.Errorf("its line %.200q cannot be read: %w", strings.TrimSpace(line), err)
		}
	}
	switch {
	case len(r.Signer) != ed25519.PublicKeySize || !ed25519.Verify(r.Signer, signed(text), signature):
		return nil, &bundle.SignatureError{Why: "its signature is wrong: it was changed after it was signed"}
	case len(trusted) > 0 && !slices.ContainsFunc(trusted, func(k ed25519.PublicKey) bool { return k.Equal(r.Signer) }):
		return nil, &bundle.SignatureError{Why: "it is signed by another key, " + bundle.Fingerprint(r.Signer)}
	}
	return r, r.Have.Read(bytes.NewReader(text))
}

func (r *Receipt) read(key, value string) (err error) {
	switch key {
	case receivedKey:
		r.Received, err = time.Parse(time.RFC3339, value)
	case deltasKey:
		formats := strings.Fields(value)
		r.Deltas, r.UnpackedDeltas = slices.Contains(formats, gzipDeltas), slices.Contains(formats, unpackedDeltas)
	case listKey:
		words := strings.SplitN(value, " ", 3)
		if len(words) < 3 {
			return errors.New("it has no number, signer and name")
		}
		l := ListNumber{Name: words[2], Signer: words[1]}
		l.Number, err = strconv.ParseInt(words[0], 10, 64)
		r.Lists = append(r.Lists, l)
	case thereKey:
		r.There = append(r.There, value)
	case lacksKey:
		r.Lacks = append(r.Lacks, value)
	case removedKey:
		r.Removed = append(r.Removed, value)
	case signerKey:
		r.Signer, err = base64.StdEncoding.DecodeString(value)
	}
	return err
}
