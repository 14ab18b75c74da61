package node

import (
	"crypto/sha256"
	"encoding/hex"
)

// Fingerprints tell this cluster from others. There is one for each secret, in the order of the secret file.
func (n *Node) Fingerprints() (all []string) {
	for _, secret := range *n.secrets.Load() {
		sum := sha256.Sum256(append([]byte("tidepool instance\x00"), secret...))
		all = append(all, hex.EncodeToString(sum[:4]))
	}
	return all
}

func (n *Node) followSecrets(secrets [][]byte) error {
	n.secrets.Store(&secrets)
	// Open connections have certificates of the earlier first secret. Once it is removed, they would get forwarded pushes rejected.
	n.Router.Remotes.Keep(nil)
	if n.SecretsChanged != nil {
		n.SecretsChanged()
	}
	return nil
}
