// Package signaturetest signs images as cosign does without a key, by a certificate authority, logs and time stamps of the test's own.
// It needs the tag sigstore.
package signaturetest
