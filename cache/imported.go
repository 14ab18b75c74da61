package cache

import "github.com/tidepool-oci/tidepool/cache/internal/hosted"

// ReplacedByImport is why content is unused whose tag an import has moved. Unlike Replaced content, it does not expire.
const ReplacedByImport = hosted.ReplacedByImport
