package repo

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

const module = "github.com/tidepool-oci/tidepool/"

// layers orders the product's packages from the bottom up. A package may import only those on earlier lines, so features cannot import each
// other, and neither can groups of commands. Patterns are globs with ** and {a,b}, separated by spaces.
var layers = []string{
	"cache/content cache/base/system cache/internal/{bounded,testmode} metrics/trace docs",
	"cache/imagename deploy",
	"cache/base/* cache/{inflight,inspect,signature} cache/internal/{manifest,metadata,vanished} deploy/ownimage",
	"cache/waiting cache/internal/{admission,catalog,disk,recall}",
	"cache/internal/{download,hosted,policy}",

	"cache/internal/delta/{bytediff,earlier,zblock}",
	"cache/internal/delta/predict",
	"cache/internal/delta",
	"cache/bucket cache/internal/delta/{receiver,sender}",

	// The pull path.
	"cache/internal/store",
	"cache/internal/permission",
	"cache/internal/fetch",
	"cache/internal/inuse",
	"cache/internal/tags",
	"cache/internal/{admit,cleanup}",
	"cache/internal/resolver",
	"cache",
	"cache/warm metrics",

	"cluster/relay cluster/internal/roster",
	"cluster/membership",
	"cluster/internal/transport",
	"cluster/internal/claims",
	"cluster",

	"proxy/{plain,access/accounts,admin/page,internal/*}",
	"proxy/{access,admin} proxy/upstream/internal/{share,timing}",
	"proxy/upstream/internal/*",
	"proxy/upstream",
	"proxy proxy/upstream/cloud",

	// What the server and the commands share.
	"cmd/tidepool/{setup,setup/localca,workloads,airgap/scratch,config/hostname}",
	"cmd/tidepool/{config,airgap/bundle}",
	"cmd/tidepool/{config/convert,airgap}",
	"cmd/tidepool/deletion",

	// The server.
	"cmd/tidepool/server/{logwriter,names,openapi,shared,webhook}",
	"cmd/tidepool/server/node",
	"cmd/tidepool/server/feature",
	"cmd/tidepool/server/guard",
	"cmd/tidepool/server/feature/*",
	"cmd/tidepool/server/health",
	"cmd/tidepool/server",

	// The commands. tidepool demo runs the test registry.
	"cache/test/networktest cmd/tidepool/command/cli",
	"proxy/origintest cmd/tidepool/command/{doctor,cli/*,transfer/restore}",
	"cmd/tidepool/command/*",
	"cmd/tidepool/command",
	"cmd/tidepool deploy/ownimage/write",
}

// testCode is above all layers.
const testCode = "bench/** **/*test/**"

// prohibitions are direct imports that the layers alone would allow.
var prohibitions = []struct{ packages, imports, why string }{
	{"cache", "net/http cache/bucket", "it knows neither clients nor registries, only a Source"},
	{"cache/bucket", "cache/internal/{disk,download}", "a bucket must work without the local disk"},
	{"cache/internal/permission", "net/http cache/internal/download", "it decides from records, and makes no request"},
	{"cache/** cluster/** proxy/**", "metrics github.com/prometheus/**", "packages count, and metrics reads them"},
	{"cluster/membership cluster/relay cluster/internal/roster", "cache", "it transfers no content"},
	{"proxy/**", "cluster/**", "a cluster is only another Source"},
	{"proxy", "proxy/upstream/**", "all that a client's request can ask an upstream for is a content.Ref"},
	{"proxy/upstream/**", "cache proxy/access/**", "it must not see the client's request, or more than a content.Ref could leave"},
	{"proxy/{access,admin}/**", "cache", "it serves no content"},
	{"cmd/tidepool/server/**", "github.com/spf13/**", "the server has no command line"},
	{"cmd/tidepool/command cmd/tidepool/command/{help,manage,monitor,run,security,transfer}", "cache cache/bucket proxy cmd/tidepool/server/{node,shared}",
		"commands reach a running server only through its listeners"},
	{"proxy/origintest cache/test/networktest cluster/test/clustertest cmd/tidepool/test/{hubtest,programtest}",
		"cache cluster cluster/membership proxy proxy/{access,upstream}/** cmd/tidepool/{config,server}",
		"a test double that used the tested code would prove nothing about it"},
}

// neverLinked must not be in the default binary, even indirectly.
var neverLinked = []struct{ packages, why string }{
	{"testing go.uber.org/goleak github.com/rogpeppe/go-internal/testscript github.com/getkin/kin-openapi/**", "it is for tests"},
	{"C", "the binary is static"},
	{"net/http/pprof", "it would put profiles on every server of the process"},
	{"gopkg.in/yaml.v3", "it is not maintained"},
	{"github.com/google/go-containerregistry/pkg/v1/remote/transport", "it sends credentials wherever a registry says"},
}

func matches(patterns, pkg string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		return doublestar.MatchUnvalidated(pattern, strings.TrimPrefix(pkg, module))
	})
}

// layerOf returns the first layer that has pkg, or len(layers).
func layerOf(pkg string) int {
	if i := slices.IndexFunc(layers, func(layer string) bool { return matches(layer, pkg) }); i >= 0 {
		return i
	}
	return len(layers)
}

// objection returns why pkg must not import imported, or "".
func objection(pkg, imported string) string {
	for _, p := range prohibitions {
		if matches(p.packages, pkg) && matches(p.imports, imported) {
			return p.why
		}
	}
	if own := layerOf(pkg); own < len(layers) && strings.HasPrefix(imported, module) && layerOf(imported) >= own {
		return "that is not in a lower layer"
	}
	return ""
}

func TestImports(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, p := range list(t, "-tags", "sigstore") {
		if layerOf(name) == len(layers) && !matches(testCode, name) {
			t.Errorf("%s is in no layer: add it to the list in this test", name)
		}
		for _, imported := range p.Imports {
			if why := objection(name, imported); why != "" {
				t.Errorf("%s must not import %s: %s", name, imported, why)
			}
		}
	}
	for _, linked := range list(t)[module+"cmd/tidepool"].Deps {
		for _, n := range neverLinked {
			if matches(n.packages, linked) {
				t.Errorf("the binary must not link %s: %s", linked, n.why)
			}
		}
	}
}

func TestWrongImportsAreFound(t *testing.T) {
	for pkg, imported := range map[string]string{
		"cache/internal/fetch":             "cache/internal/tags",
		"cmd/tidepool/server/feature/pins": "cmd/tidepool/server/feature/recalls",
		"cmd/tidepool/server":              "cache/test/tunetest",
		"proxy":                            "proxy/upstream",
		"proxy/admin":                      "cache",
	} {
		if objection(module+pkg, module+imported) == "" {
			t.Errorf("%s may import %s, want an objection", pkg, imported)
		}
	}
}

type listed struct {
	ImportPath    string
	Imports, Deps []string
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
