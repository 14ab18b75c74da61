package membership

import (
	"bytes"
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

const (
	minSecret      = 16       // 128 bits, if the bytes are random
	maxSecrets     = 8        // each may have to be tried for each packet
	maxFile        = 64 << 10 // a longer file is probably not a file of secrets
	reloadInterval = 10 * time.Second
)

// The labels separate the derived keys, so that one reveals nothing about the other.
const (
	labelGossip = "tidepool cluster gossip v1"
	labelCA     = "tidepool cluster certificate authority v1"
)

// ReadSecrets reads the cluster's secrets from a file with one per line, at least 16 bytes each. The first one encrypts
// and issues certificates; all are accepted. To replace a secret without interruption, add the new one below, move it
// to the top, then remove the old one. Finish each step at all members before the next.
func ReadSecrets(file string) ([][]byte, error) {
	text, _, err := textfile.ReadLatest(file, maxFile)
	if _, isTooLarge := errors.AsType[*textfile.TooLarge](err); isTooLarge {
		return nil, fmt.Errorf("cluster: %s has more than %d bytes, so it is not a file of secrets: write one per line", file, maxFile)
	}
	if err != nil {
		return nil, fmt.Errorf("cluster: cannot read the secrets: %w", err)
	}
	var secrets [][]byte
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			secrets = append(secrets, bytes.Clone(line))
		}
	}
	if err := checkSecrets(secrets); err != nil {
		return nil, fmt.Errorf("%w (in %s)", err, file)
	}
	return secrets, nil
}

// FollowSecrets reads the file every ten seconds until ctx ends. If the secrets have changed, it passes them to each
// function in apply. It compares the content and not the time, because in mounted volumes only a link changes. If the
// file is not valid, the old secrets stay, and onError is called once.
func FollowSecrets(ctx context.Context, file string, current [][]byte, onError func(error), apply ...func([][]byte) error) {
	poll(ctx, func() error {
		secrets, err := ReadSecrets(file)
		if err == nil && !slices.EqualFunc(current, secrets, bytes.Equal) {
			current = secrets
			for _, f := range apply {
				err = errors.Join(err, f(secrets))
			}
		}
		return err
	}, onError)
}

// poll calls reload every ten seconds until ctx ends. If it fails several times with the same error, onError is called
// once.
func poll(ctx context.Context, reload func() error, onError func(error)) {
	tick := time.NewTicker(reloadInterval)
	defer tick.Stop()
	for lastError := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		err := reload()
		if err == nil {
			lastError = ""
		} else if lastError != err.Error() {
			lastError = err.Error()
			onError(err)
		}
	}
}

func checkSecrets(secrets [][]byte) error {
	if len(secrets) == 0 {
		return errors.New("cluster: there is no secret: write one of at least 16 random bytes, such as from openssl rand -base64 32")
	}
	if len(secrets) > maxSecrets {
		return fmt.Errorf("cluster: there are %d secrets, and at most %d are allowed, because each is tried on every packet", len(secrets), maxSecrets)
	}
	for i, s := range secrets {
		if len(s) < minSecret {
			return fmt.Errorf("cluster: secret %d has only %d bytes: use at least %d random ones", i+1, len(s), minSecret)
		}
	}
	return nil
}

// derive derives a key of 32 bytes for one purpose.
func derive(secret []byte, label string) ([]byte, error) {
	return hkdf.Key(sha256.New, secret, nil, label, 32)
}

// processSecret is the secret of members without a configured one. It is random, so only members in this process have
// it. A cluster on loopback without a secret is therefore closed to other users of the machine.
var processSecret = sync.OnceValue(func() []byte { return []byte(rand.Text() + rand.Text()) })

// orProcess returns secrets, or the secret of this process if there are none.
func orProcess(secrets [][]byte) [][]byte {
	if len(secrets) == 0 {
		return [][]byte{processSecret()}
	}
	return secrets
}
