package repo

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"
)

const module = "github.com/tidepool-oci/tidepool/"

// Who may import whom, and why nobody else. Packages of tests and of measurements are not the product and import what
// they like.
type importRule struct {
	name string
	may  []string // of the module
	with []string // of others, and what is below them
	why  string
}

// anyFeature stands for each package of a feature.
const anyFeature = "cmd/tidepool/internal/feature/*"

// anyCommandGroup matches any package of commands.
const anyCommandGroup = "cmd/tidepool/internal/command/*"

// belowServer are the packages that the server and its features use.
var belowServer = []string{
	"cache", "cache/bucket", "cache/content", "cache/system", "cache/textfile", "cache/trace", "cache/warm", "cluster", "deploy", "metrics",
	"proxy", "proxy/access", "proxy/admin", "proxy/admin/page", "proxy/plain", "proxy/upstream", "proxy/upstream/cloud",
	"cmd/tidepool/bundle", "cmd/tidepool/config", "cmd/tidepool/logwriter", "cmd/tidepool/setup", "cmd/tidepool/webhook",
	"cmd/tidepool/internal/feature", "cmd/tidepool/internal/guard", "cmd/tidepool/internal/node", "cmd/tidepool/internal/shared",
	"cmd/tidepool/internal/workloads",
}

// ruleName returns the name of a package as the rules have it.
func ruleName(name string) string {
	for _, pattern := range []string{anyFeature, anyCommandGroup} {
		if is, _ := path.Match(pattern, name); is {
			return pattern
		}
	}
	return name
}

var importRules = []importRule{
	{"cache/content", nil, nil,
		"all packages share it, so that each can be understood with it alone"},
	{"cache/internal/inflight", []string{"cache/content"}, nil, "it counts memory, and does not know what that holds"},
	{"cache/backpressure", []string{"cache/internal/inflight"}, nil, "it is the part of inflight that sources need"},
	{"cache/merge", []string{"cache/content"}, nil, ""},
	{"cache/internal/waiting", []string{"cache/content", "cache/merge"}, nil, "it limits waits, and does not know what can be served instead"},
	{"cache/waiting", []string{"cache/content", "cache/internal/waiting"}, nil, "it is the part of that package that servers and sources need"},
	{"cache/leaktest", nil, []string{"go.uber.org/goleak"}, "it counts goroutines, whatever they are for"},
	{"cache/tunetest", []string{"cache/internal/testmode"}, []string{"golang.org/x/sys"}, "the tests of any package may import it"},
	{"cache/internal/testmode", nil, nil, "tunetest imports it"},
	{"cache/system", nil, []string{"golang.org/x/"},
		"it knows operating systems, and nothing of tidepool"},
	{"cache/retry", []string{"cache/content", "cache/system"}, nil, "it makes requests again, and does not know what they are for"},
	{"cache/trace", nil, []string{"go.uber.org/zap"}, "it records requests, and does not know what they are for"},
	{"cache/textfile", []string{"cache/system", "cache/internal/testmode"}, []string{"golang.org/x/text"},
		"it turns bytes into text, and knows nothing of what the text says"},
	{"cache/internal/metadata", []string{"cache/system"}, []string{"github.com/hashicorp/golang-lru/v2", "go.etcd.io/bbolt", "go.uber.org/zap"},
		"it stores records and knows nothing of their meaning"},
	{"cache/internal/disk", []string{"cache/internal/inflight", "cache/content", "cache/system", "cache/internal/testmode"},
		[]string{"go.uber.org/zap", "golang.org/x/"}, "it stores files, and knows neither permissions nor where content comes from"},
	{"cache/internal/manifest", []string{"cache/content"}, nil,
		"it reads bytes, and does not know where they come from or are stored"},
	{"cache/internal/catalog", []string{"cache/content", "cache/internal/manifest", "cache/internal/metadata"}, nil,
		"it records tags and what manifests contain, and decides nothing"},
	{"cache/internal/hosted", []string{"cache/content", "cache/system", "cache/internal/disk", "cache/internal/keyed", "cache/internal/manifest"},
		[]string{"github.com/google/btree", "go.uber.org/zap", "golang.org/x/"},
		"it stores what clients push and pin, and knows neither who may do that nor any registry"},
	{"cache/internal/download",
		[]string{"cache/internal/inflight", "cache/content", "cache/internal/disk", "cache/retry", "cache/system", "cache/internal/waiting"},
		[]string{"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap"},
		"it fetches a blob for those who may read it, and does not know who may"},
	{"cache/internal/delta/zblock", nil, nil, "it takes zstd files apart and puts them together, and knows nothing of deltas"},
	{"cache/internal/delta/bytediff", nil, nil, "it compares bytes, and does not know what they mean"},
	{"cache/internal/delta/predict", []string{"cache/internal/delta/bytediff", "cache/internal/delta/zblock"}, nil,
		"it codes sequences, and does not know how a delta is laid out"},
	{"cache/internal/delta", []string{"cache/content", "cache/internal/delta/bytediff", "cache/internal/delta/predict", "cache/internal/delta/zblock"},
		[]string{"github.com/klauspost/compress/zstd"},
		"it turns layers into deltas and back, and does not know where they are stored or sent"},
	{"cache/internal/delta/earlier", []string{"cache/content", "cache/internal/manifest"}, nil,
		"it chooses by what it is told, and does not know what is stored"},
	{"cache/internal/delta/sender", []string{"cache/content", "cache/system", "cache/internal/delta", "cache/internal/disk"},
		[]string{"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap"}, "it makes deltas for those who may read them, and does not know who may"},
	{"cache/internal/delta/receiver",
		[]string{"cache/content", "cache/system", "cache/internal/delta", "cache/internal/disk", "cache/internal/download"},
		[]string{"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap"}, "it is a source of layers, and does not know who reads them"},
	{"cache/internal/keyed", []string{"cache/content", "cache/system"}, nil, "it merges and saves entries, and does not know what they say"},
	{"cache/internal/recall", []string{"cache/content", "cache/internal/keyed"}, nil,
		"it has a list, and does not know what is stored"},
	{"cache/internal/vanished", []string{"cache/content"}, nil, "it says what members know of a deleted tag, and makes no request"},
	{"cache/internal/admission", []string{"cache/content", "cache/internal/keyed"}, nil,
		"it decides by what it is told, and has no clock"},
	{"cache/internal/contracttest", nil, nil, "it has only tests"},
	{"cache/internal/bounded", nil, []string{"github.com/hashicorp/golang-lru/v2"},
		"it limits maps, and does not know what they hold"},
	// The layers of the pull path, from the bottom up. Each imports only those before it.
	{"cache/internal/policy", []string{"cache/content", "cache/internal/disk"}, nil,
		"it reads the configuration, and knows nothing that is stored"},
	{"cache/internal/store", []string{
		"cache/internal/inflight",
		"cache/content", "cache/internal/bounded", "cache/internal/catalog", "cache/internal/disk", "cache/internal/manifest",
		"cache/internal/metadata", "cache/internal/policy", "cache/internal/recall", "cache/merge",
	}, []string{
		"github.com/dgraph-io/ristretto/v2", "github.com/hashicorp/golang-lru/v2", "go.uber.org/zap", "golang.org/x/",
	},
		"it holds bytes, and does not know who is asking"},
	{"cache/internal/permission", []string{
		"cache/content", "cache/internal/bounded", "cache/internal/catalog", "cache/internal/hosted", "cache/internal/keyed",
		"cache/internal/metadata", "cache/internal/policy", "cache/internal/store", "cache/internal/testmode", "cache/system",
	}, []string{
		"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap", "golang.org/x/",
	},
		"it decides from records, and makes no request"},
	{"cache/internal/fetch", []string{
		"cache/internal/inflight",
		"cache/content", "cache/internal/bounded", "cache/internal/disk", "cache/internal/download", "cache/internal/permission",
		"cache/internal/policy", "cache/internal/store", "cache/internal/waiting",
	}, []string{"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap"},
		"it gets content by digest, and knows neither tags nor rules"},
	{"cache/internal/inuse", []string{
		"cache/content", "cache/internal/bounded", "cache/internal/catalog", "cache/internal/disk", "cache/internal/fetch",
		"cache/internal/hosted", "cache/internal/keyed", "cache/internal/manifest", "cache/internal/permission", "cache/internal/policy",
		"cache/internal/store", "cache/merge", "cache/system", "cache/internal/waiting",
	}, []string{
		"github.com/containerd/platforms", "github.com/hashicorp/golang-lru/v2", "go.uber.org/zap",
	},
		"it ranks, protects and completes images, and knows the resolver only as a Client"},
	{"cache/internal/tags", []string{
		"cache/content", "cache/internal/bounded", "cache/internal/catalog", "cache/internal/disk", "cache/internal/fetch",
		"cache/internal/hosted", "cache/internal/inuse", "cache/internal/keyed", "cache/internal/manifest", "cache/internal/permission",
		"cache/internal/policy", "cache/internal/store", "cache/internal/vanished", "cache/system", "cache/internal/waiting",
	}, []string{"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap"},
		"it knows what registries name, and the admit rules only as Rules"},
	{"cache/internal/admit", []string{
		"cache/content", "cache/internal/admission", "cache/internal/bounded", "cache/internal/catalog", "cache/internal/fetch",
		"cache/internal/hosted", "cache/internal/keyed", "cache/internal/manifest", "cache/internal/permission", "cache/internal/policy",
		"cache/internal/recall", "cache/internal/store", "cache/internal/tags", "cache/merge", "cache/signature", "cache/system",
	}, []string{"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap"},
		"it applies admit rules and recalls, and knows the resolver only as Manifests"},
	{"cache/internal/resolver", []string{
		"cache/content", "cache/internal/admit", "cache/internal/catalog", "cache/internal/disk", "cache/internal/fetch",
		"cache/internal/hosted", "cache/internal/inuse", "cache/internal/keyed", "cache/internal/permission", "cache/internal/policy",
		"cache/internal/store", "cache/internal/tags",
	}, []string{"go.uber.org/zap"},
		"it decides which digest a client gets, and takes no pushes"},
	{"cache/internal/cleanup", []string{
		"cache/content", "cache/internal/catalog", "cache/internal/disk", "cache/internal/fetch", "cache/internal/hosted",
		"cache/internal/inuse", "cache/internal/metadata", "cache/internal/permission", "cache/internal/policy", "cache/internal/store",
		"cache/internal/tags", "cache/system",
	}, []string{"go.uber.org/zap"},
		"it deletes, and decides on no pull"},
	{"cache", []string{
		"cache/internal/admit", "cache/internal/inflight",
		"cache/content", "cache/internal/bounded", "cache/internal/catalog", "cache/internal/cleanup", "cache/internal/delta",
		"cache/internal/delta/earlier", "cache/internal/delta/receiver", "cache/internal/delta/sender", "cache/internal/disk",
		"cache/internal/download", "cache/internal/fetch", "cache/internal/hosted", "cache/internal/inuse", "cache/internal/keyed",
		"cache/internal/manifest", "cache/internal/permission", "cache/internal/policy", "cache/internal/recall", "cache/internal/resolver",
		"cache/internal/store", "cache/internal/tags", "cache/merge", "cache/system", "cache/internal/waiting",
	}, []string{"github.com/hashicorp/golang-lru/v2", "go.uber.org/zap"},
		"it knows neither clients nor registries, only a Source"},
	{"cache/signature", []string{"cache/content"}, []string{"github.com/sigstore/"},
		"it checks bytes with keys, and does not know where they come from"},
	{"cache/replay", []string{"cache/content", "cache/internal/inuse", "cache/internal/disk"}, []string{"go.uber.org/zap"},
		"it shows a benchmark what the disk tier evicts, and nothing else"},
	{"cache/bucket", []string{
		"cache/backpressure", "cache/content", "cache/merge", "cache/retry", "cache/system", "cache/internal/hosted", "cache/internal/manifest",
		"cache/internal/waiting",
	}, []string{"github.com/minio/minio-go/v7", "github.com/hashicorp/golang-lru/v2", "go.uber.org/zap", "golang.org/x/"},
		"it keeps what is pushed, and knows neither clients nor the disk"},
	{"cache/warm", []string{"cache", "cache/content", "cache/system", "cache/internal/hosted", "cache/internal/waiting"}, []string{
		"go.uber.org/zap", "github.com/Masterminds/semver/v3", "github.com/bmatcuk/doublestar/v4", "github.com/containerd/platforms", "golang.org/x/",
	},
		"it uses the cache as a client does"},
	{"proxy", []string{
		"cache", "cache/content", "cache/retry", "cache/system", "cache/warm", "cache/backpressure", "proxy/access", "proxy/internal/chain",
		"cache/waiting",
	}, []string{
		"go.uber.org/zap", "github.com/hashicorp/golang-lru/v2", "github.com/google/go-containerregistry/pkg/name",
		"github.com/opencontainers/image-spec", "golang.org/x/",
	},
		"it cannot reach an upstream: all it can ask for is a content.Ref"},
	{"proxy/plain", nil, nil, "it serves requests as net/http does, and knows nothing of what they are for"},
	{"proxy/internal/fair", nil, nil, "it divides a limit among clients, and knows neither what the limit counts nor the time"},
	{"proxy/internal/chain", nil, nil, "it names the headers that both ends of a chain use"},
	{"proxy/upstream/internal/timing", nil, nil, "it only computes times"},
	{"proxy/upstream/internal/share", []string{"cache/content", "proxy/internal/fair"}, []string{"go.uber.org/zap"},
		"the rate limiter and the quota share it, so it knows neither"},
	{"proxy/upstream/internal/breaker", []string{"cache/content", "cache/system", "proxy/upstream/internal/timing"}, []string{"go.uber.org/zap"},
		"it judges outcomes, and knows neither HTTP nor limits"},
	{"proxy/upstream/internal/ratelimit", []string{
		"cache/content", "cache/system", "proxy/internal/fair", "proxy/upstream/internal/share", "proxy/upstream/internal/timing",
	}, nil, "it says when to send, and sends nothing"},
	{"proxy/upstream/internal/quota", []string{
		"cache/content", "cache/merge", "proxy/internal/fair", "proxy/upstream/internal/share", "proxy/upstream/internal/timing",
	}, []string{"go.uber.org/zap"}, "it counts pulls, and sends nothing"},
	{"proxy/upstream", []string{
		"cache/backpressure", "proxy/upstream/internal/breaker", "proxy/upstream/internal/quota", "proxy/upstream/internal/ratelimit",
		"proxy/upstream/internal/share", "proxy/upstream/internal/timing",
		"cache/content", "cache/retry", "cache/merge", "cache/textfile", "cache/system", "proxy/internal/chain", "proxy/internal/fair",
	}, []string{
		"go.uber.org/zap", "github.com/golang-jwt/jwt/v5", "github.com/google/go-containerregistry", "github.com/hashicorp/golang-lru/v2",
		"github.com/opencontainers/image-spec", "golang.org/x/",
	},
		"it does not know the client's request, so nothing of that but a content.Ref can leave"},
	{"proxy/upstream/cloud", []string{"cache/textfile", "proxy/upstream"}, []string{
		"github.com/aws/aws-sdk-go-v2", "github.com/Azure/azure-sdk-for-go/sdk", "cloud.google.com/go/compute/metadata", "golang.org/x/",
	},
		"it makes logins and does not use them"},
	{"proxy/access", []string{"cache/content", "cache/merge", "cache/textfile", "cache/system", "proxy/access/accounts"}, []string{
		"go.uber.org/zap", "github.com/golang-jwt/jwt/v5", "github.com/hashicorp/golang-lru/v2", "golang.org/x/",
	},
		"it says who a client is and what that client may do, and serves nothing"},
	{"proxy/access/accounts", []string{"cache/textfile", "cache/system"}, []string{"golang.org/x/crypto"},
		"it reads and changes files, and knows no requests"},
	{"proxy/admin/page", nil, nil, "it shows what the admin API says, and asks nothing else"},
	{"proxy/admin", []string{"cache/system", "proxy/admin/page"}, []string{"go.uber.org/zap"},
		"it shows what it is given, so it cannot show clients or secrets"},
	{"metrics", []string{"cache", "cache/content"}, []string{"github.com/prometheus/client_golang"},
		"packages count, and metrics reads them"},
	{"cluster/internal/zones", nil, nil, "it only interprets names"},
	{"cluster/membership", []string{"cache/content", "cache/textfile", "cluster/internal/zones"}, []string{
		"github.com/hashicorp/memberlist", "github.com/hashicorp/golang-lru/v2", "github.com/cespare/xxhash/v2", "go.uber.org/zap",
		"golang.org/x/",
	},
		"it finds members and their shares, and transfers no content"},
	{"cluster/relay", nil, nil, "it decides who sends to whom, without a clock or a network, so that a model can run it"},
	{"cluster/internal/roster", nil, nil, "it says who may go on without whom, and sends nothing"},
	{"cluster/internal/transport", []string{"cache", "cache/content", "cache/system", "cache/trace", "cluster/membership"}, []string{"golang.org/x/"},
		"it carries requests between members, and does not know what they are for"},
	{"cluster/internal/claims", []string{
		"cache", "cache/content", "cache/retry", "cache/system", "cluster/internal/roster", "cluster/internal/transport", "cluster/membership",
	}, []string{"github.com/cespare/xxhash/v2", "github.com/hashicorp/golang-lru/v2", "go.uber.org/zap", "golang.org/x/"},
		"it orders and replicates pushed content, and knows nothing of cached content"},
	{"cluster", []string{
		"cache", "cache/content", "cache/retry", "cache/system", "cluster/internal/claims", "cluster/internal/roster", "cluster/internal/transport",
		"cluster/membership", "cluster/relay", "cluster/internal/zones", "cache/waiting",
	}, []string{"github.com/cespare/xxhash/v2", "github.com/hashicorp/golang-lru/v2", "go.uber.org/zap", "golang.org/x/"},
		"it knows members and what they store, and neither clients nor registries"},
	{"deploy", nil, nil, "it has only texts"},
	{"deploy/kubetest", nil, nil, "it has only tests"},
	{"docs", nil, nil, "it has only texts"},
	{"cmd/tidepool/config", []string{
		"cache", "cache/signature", "cache/content", "cache/warm", "cluster", "cache/textfile", "proxy/access", "proxy/upstream",
		"proxy/upstream/cloud", "cache/system", "cmd/tidepool/webhook",
	}, []string{
		"github.com/bmatcuk/doublestar/v4", "github.com/dustin/go-humanize", "github.com/netresearch/go-cron", "go.yaml.in/yaml/v4",
		"golang.org/x/",
	},
		"it reads and checks, and starts nothing"},
	{"cmd/tidepool/setup", []string{"deploy", "cache/textfile", "cache/system"}, []string{"go.yaml.in/yaml/v4", "github.com/BurntSushi/toml",
		"golang.org/x/net/http/httpproxy"},
		"it knows the clients' files, and of the server only its address"},
	{"cmd/tidepool/doctor", []string{
		"cache/content", "cache/system", "cache/textfile", "cmd/tidepool/config", "cmd/tidepool/convert", "cmd/tidepool/server",
		"cmd/tidepool/setup", "proxy/access", "proxy/upstream", anyFeature, "cmd/tidepool/internal/healthz",
	}, []string{"github.com/dustin/go-humanize", "github.com/tufanbarisyildirim/gonginx"},
		"it looks, and changes nothing"},
	{"cmd/tidepool/convert", []string{"cache/content", "cache/textfile", "cmd/tidepool/config"}, []string{
		"go.yaml.in/yaml/v4", "github.com/BurntSushi/toml", "github.com/tufanbarisyildirim/gonginx",
	},
		"it turns text into text, and reads no files"},
	{"cmd/tidepool/localca", []string{"proxy/access", "cache/system"}, nil,
		"it writes certificates, and knows neither the server nor its clients"},
	{"cmd/tidepool/bundle", []string{"cache", "cache/content", "cache/retry", "cache/textfile", "cache/system", "cache/warm", "proxy/upstream",
		"cmd/tidepool/internal/scratch"},
		[]string{"github.com/dustin/go-humanize", "github.com/klauspost/compress/zstd", "golang.org/x/"},
		"it reads and writes archives, and knows neither the server nor its configuration"},
	{"cmd/tidepool/internal/workloads", []string{"cache/retry", "cache/system", "cache/textfile"}, nil,
		"it reads Kubernetes' JSON, without Kubernetes' large libraries"},
	{"cmd/tidepool/internal/ownimage", nil, []string{"github.com/google/go-containerregistry/pkg/v1"}, "it describes one image"},
	{"cmd/tidepool/internal/ownimage/write", []string{"cmd/tidepool/internal/ownimage"},
		[]string{"github.com/google/go-containerregistry", "golang.org/x/crypto/x509roots"}, "it is a tool of the release, and not in the binary"},
	{"cmd/tidepool/internal/scratch", nil, nil, "it creates temporary files, and does not know what for"},
	{"cmd/tidepool/internal/airgap", []string{"cache/content", "cache/retry", "cache/warm", "cmd/tidepool/bundle", "proxy/upstream"},
		[]string{"golang.org/x/"},
		"it compares bundles with what a registry has, and deletes nothing"},
	{"cmd/tidepool/internal/restore",
		[]string{"cache", "cache/content", "cache/warm", "cmd/tidepool/bundle", "cmd/tidepool/internal/feature", anyFeature}, nil,
		"it carries backups to and from a running server, and knows no command line"},
	{"cmd/tidepool/site", []string{"cache/content", "cache/textfile", "cmd/tidepool/bundle", "cmd/tidepool/internal/airgap"}, nil,
		"it has receipts, and what other programs may use of package airgap"},
	{"cmd/tidepool/inspect", []string{"cache/content"}, nil,
		"it reads what a registry has, and does not know which"},
	{"cmd/tidepool/webhook", []string{"cache/textfile", "cache/retry"}, []string{"go.uber.org/zap"}, "it sends events, and does not know what they say"},
	{"cmd/tidepool/logwriter", nil, nil, "it writes lines, and knows nothing of what they say"},
	{"cmd/tidepool/internal/test/sim/callersim", nil, nil, "it has only tests"},
	{"cmd/tidepool/internal/shared", []string{"cache", "cache/system"}, []string{"go.uber.org/zap", "golang.org/x/"},
		"it exchanges lists, and knows neither what they say nor how members are reached"},
	{"cmd/tidepool/internal/node", []string{"cache", "cache/content", "cache/system", "cluster", "cmd/tidepool/config", "cmd/tidepool/internal/shared"},
		[]string{"github.com/hashicorp/memberlist", "go.uber.org/zap", "golang.org/x/"}, "it makes a server a member, and knows no feature"},
	{"cmd/tidepool/internal/guard", []string{
		"cache/content", "cache/system", "cluster", "cmd/tidepool/config", "cmd/tidepool/internal/feature", "proxy/access", "proxy/admin",
	}, []string{"go.uber.org/zap"}, "it says who may do what, and knows no feature"},
	{"cmd/tidepool/internal/feature", append([]string{"cache/waiting"}, belowServer...),
		[]string{"go.uber.org/zap", "go.yaml.in/yaml/v4", "github.com/hashicorp/golang-lru/v2"},
		"it has what features get, and knows none"},
	{anyFeature, append([]string{"cmd/tidepool/inspect", "cache/merge", "cache/retry", "cache/waiting"}, belowServer...), []string{
		"go.uber.org/zap", "github.com/dustin/go-humanize", "github.com/hashicorp/golang-lru/v2", "github.com/klauspost/compress/zstd", "golang.org/x/",
	},
		"a feature knows neither the server nor other features"},
	{"cmd/tidepool/server", append([]string{anyFeature}, belowServer...),
		[]string{"go.uber.org/zap", "github.com/dustin/go-humanize", "github.com/coreos/go-systemd/v22/daemon"},
		"it connects the packages, and knows no command line"},
	{"cache/signature/signaturetest", []string{"cache/content", "cache/signature"}, []string{"github.com/sigstore/", "google.golang.org/protobuf"},
		"it signs as cosign does, and knows no registry"},
	{"cmd/tidepool", []string{"cmd/tidepool/internal/command"}, nil, "it only passes on the version"},
	{"cmd/tidepool/internal/test/interop", nil, nil, "it has only tests"},
	{"cmd/tidepool/internal/test/repo", nil, nil, "it has only tests"},
	{"cmd/tidepool/internal/test/scenario", nil, nil, "it has only tests"},
	{"cmd/tidepool/internal/command", []string{anyCommandGroup, "cmd/tidepool/internal/cli", "cmd/tidepool/config", "cmd/tidepool/server"},
		[]string{"github.com/spf13/cobra"}, "it only assembles the commands"},
	{anyCommandGroup, []string{
		"cache/content", "cache/retry", "cache/signature", "cache/warm", "cluster", "metrics", "proxy/access", "proxy/access/accounts", "proxy/admin",
		"proxy/origintest", "proxy/upstream", "deploy", "docs", "cache/textfile", "cmd/tidepool/bundle", "cmd/tidepool/config",
		"cmd/tidepool/convert", "cmd/tidepool/doctor", "cmd/tidepool/inspect", "cmd/tidepool/localca", "cmd/tidepool/logwriter",
		"cmd/tidepool/server", "cmd/tidepool/setup", "cmd/tidepool/site", "cache/system", anyFeature,
		"cmd/tidepool/internal/airgap", "cmd/tidepool/internal/ownimage", "cmd/tidepool/internal/scratch", "cmd/tidepool/internal/workloads",
		"cmd/tidepool/internal/restore", "cmd/tidepool/internal/cli", "cmd/tidepool/internal/cli/remote", "cmd/tidepool/internal/imagelist",
		"cmd/tidepool/internal/healthz",
	}, []string{
		"github.com/spf13/", "github.com/opencontainers/", "go.uber.org/zap", "github.com/vbauerster/mpb/v8", "github.com/dustin/go-humanize",
		"go.yaml.in/yaml/v4", "golang.org/x/",
	}, "a group of commands knows no other group, and reaches a running server only through its listeners"},
	{"cmd/tidepool/internal/cli", []string{
		"cache/signature", "cache/textfile", "cache/warm", "cmd/tidepool/config", anyFeature, "cmd/tidepool/server", "deploy", "proxy/admin",
	}, []string{"github.com/dustin/go-humanize", "github.com/spf13/", "github.com/vbauerster/mpb/v8", "golang.org/x/"},
		"all commands share it, so it knows none of them"},
	{"cmd/tidepool/internal/cli/remote", []string{
		"cache/content", "cache/warm", "cmd/tidepool/config", "cmd/tidepool/internal/cli", "cmd/tidepool/server", "cmd/tidepool/site",
		"proxy/upstream",
	}, []string{"github.com/spf13/"},
		"it is a client of registries, and knows no command"},
	{"cmd/tidepool/internal/imagelist", []string{
		"cache/content", "cache/textfile", "cache/warm", "cmd/tidepool/internal/cli", "cmd/tidepool/internal/workloads",
	}, []string{"github.com/spf13/", "go.yaml.in/yaml/v4"},
		"it finds names in files, and makes no request"},
	{"cmd/tidepool/internal/healthz", nil, nil, "it only reads text"},
	{"cmd/tidepool/internal/test/env", nil, []string{"golang.org/x/sys"}, "tests need it, and nothing else"},
	{"cmd/tidepool/programtest", []string{"proxy/origintest"}, nil, "it knows tidepool only as a process, so it can run earlier versions"},
	{"cmd/tidepool/networktest", nil, nil, "it carries bytes, and knows nothing of what they say"},
	{"proxy/origintest", []string{"cache/content", "cmd/tidepool/networktest"}, []string{"golang.org/x/"},
		"a test registry that used the tested packages would prove nothing about them"},
	{"cmd/tidepool/internal/test/sim/habits", []string{"cache/system", "proxy/origintest"}, []string{"golang.org/x/net/dns/dnsmessage"},
		"it describes registries and networks, and knows nothing of tidepool"},
	{"cmd/tidepool/internal/test/sim/agingtest", []string{"cache", "proxy/origintest"}, nil, "it ages any server through its client API"},
	{"proxy/hubtest", []string{"proxy/origintest"}, nil,
		"test logins that used the tested packages would prove nothing about them"},
	{"cluster/clustertest", []string{"cmd/tidepool/networktest"}, []string{"github.com/hashicorp/memberlist"},
		"a test network that used the cluster would prove nothing about it"},
	{"cmd/tidepool/internal/test/sim/outagesim", nil, nil, "it has only tests"},
	{"cmd/tidepool/internal/test/sim/pullsim", nil, nil, "it has only tests"},
	{"cmd/tidepool/internal/test/sim/twinsim", nil, nil, "it has only tests"},
	{"cluster/clustertest/sim", []string{
		"cache", "cache/content", "cache/system", "cache/sourcetest", "cluster", "cluster/clustertest", "proxy", "cmd/tidepool/networktest",
	}, []string{"github.com/anishathalye/porcupine", "go.uber.org/zap", "golang.org/x/"},
		"it simulates the cluster with a registry of its own, and without real clients"},
}

// Nothing of the product needs these, directly or by way of others.
var never = []struct{ where, pkg, why string }{
	{"cmd/tidepool", "testing", "tests are no part of the product"},
	{"cmd/tidepool", "github.com/rogpeppe/go-internal/testscript", "tests are no part of the product"},
	{"cmd/tidepool", "go.uber.org/goleak", "tests are no part of the product"},
	{"cmd/tidepool", "github.com/getkin/kin-openapi/openapi3", "tests are no part of the product"},
	{"cmd/tidepool", "C", "the binary is static"},
	{"cmd/tidepool", "net/http/pprof", "it would put profiles on every server of the process"},
	{"cmd/tidepool", "gopkg.in/yaml.v3", "it is not maintained"},
	{"cmd/tidepool", "github.com/google/go-containerregistry/pkg/v1/remote/transport", "its way to tokens sends logins where a registry says"},
}

type listed struct {
	ImportPath    string
	Imports, Deps []string
}

func TestImports(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages, plain := list(t, "-tags", "sigstore"), list(t)
	for name, p := range packages {
		name = strings.TrimPrefix(name, module)
		if name == "cache/sourcetest" || name == "cmd/tidepool/compattest" || name == "cmd/tidepool/internal/test/e2e" || strings.HasPrefix(name, "bench/") {
			continue
		}
		i := slices.IndexFunc(importRules, func(r importRule) bool { return r.name == ruleName(name) })
		if i < 0 {
			t.Errorf("%s: say in this test whom it may import, and why nobody else", name)
			continue
		}
		for _, imported := range p.Imports {
			if !allowed(imported, importRules[i].may, importRules[i].with) {
				t.Errorf("%s imports %s: %s", name, imported, importRules[i].why)
			}
		}
	}
	if slices.Contains(packages[module+"cache"].Imports, "net/http") { // zap does, for a handler of its own
		t.Error("cache imports net/http: a store that knows HTTP ends up with two servers")
	}
	for _, n := range never {
		if slices.Contains(plain[module+n.where].Deps, n.pkg) {
			t.Errorf("%s needs %s: %s", n.where, n.pkg, n.why)
		}
	}
}

func allowed(imported string, may, with []string) bool {
	if ours, ok := strings.CutPrefix(imported, module); ok {
		return slices.Contains(may, ruleName(ours))
	}
	first, _, _ := strings.Cut(imported, "/")
	return !strings.Contains(first, ".") || // the standard library
		slices.ContainsFunc(with, func(w string) bool {
			return imported == w || strings.HasPrefix(imported, strings.TrimSuffix(w, "/")+"/")
		})
}

// list asks the go command for every package of the module.
func list(t *testing.T, flags ...string) map[string]listed {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("there is no go command")
	}
	cmd := exec.Command("go", append(append([]string{"list", "-json=ImportPath,Imports,Deps"}, flags...), "./...")...)
	cmd.Dir = repoRoot
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]listed{}
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all[p.ImportPath] = p
	}
}
