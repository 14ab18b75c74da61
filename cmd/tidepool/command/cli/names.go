package cli

import (
	"regexp"
)

// RegistryHost matches what clients take for the host in an image's name: it has a dot or a port, or is localhost.
var RegistryHost = regexp.MustCompile(`^([a-z0-9-]+(\.[a-z0-9-]+)+(:[0-9]{1,5})?|[a-z0-9-]+:[0-9]{1,5}|localhost)$`)
