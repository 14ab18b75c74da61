package commands

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// job is a command line, a path of the admin API, or a restart.
type job struct {
	name       string
	line       string   // empty: the name
	isRepeated bool     // also in the cluster and with the bucket
	needs      []string // earlier jobs that must have run
}

const (
	restart = "restart"
	// cachedImage and pushedImage are in the large repositories, and in none of the lists.
	cachedImage, pushedImage = upstream + "/team/main:v000008", hosted + "/team/main:v000008"
)

// jobs run in this order. Each file has a tenth as many images as the store: see writeLists.
var jobs = []job{
	{name: "ls", isRepeated: true},
	{name: "ls --since", line: "ls --since 1000h " + upstream + "/team/app000000:"},
	{name: "ls --repositories", isRepeated: true},
	{name: "status"},
	{name: "health"},
	{name: "report"},
	{name: "pin", isRepeated: true},
	{name: "inventory", line: "inventory -o inventory.txt"},
	{name: "show", line: "show " + cachedImage},
	{name: "history", line: "history " + cachedImage},
	{name: "why", line: "why " + cachedImage},
	{name: "tag", line: "tag " + pushedImage + " stable"},
	{name: "/api/v1/repositories"},
	{name: "/api/v1/tags"},
	{name: "/api/v1/pushed"},
	{name: "/api/v1/replaced", line: "/api/v1/replaced?users=true"},
	{name: "/metrics"},
	{name: "purge --expired --dry-run", isRepeated: true},
	{name: "config check", line: "config check --config aliases.yaml"},

	{name: "refresh -f", line: "refresh -f cached0.txt"},
	{name: "warm -f", line: "warm -f cached0.txt"},
	{name: "warm --list", line: "warm --list bench -f cached0.txt"},
	{name: "status with a list", line: "status", needs: []string{"warm --list"}},
	{name: "/api/v1/lists", needs: []string{"warm --list"}},
	{name: "pin -f", line: "pin -f cached1.txt", isRepeated: true},
	{name: "unpin -f", line: "unpin -f cached1.txt", isRepeated: true, needs: []string{"pin -f"}},

	{name: "export --backup", line: "export --backup -o backup.tar", isRepeated: true},
	{name: "verify", line: "verify backup.tar", needs: []string{"export --backup"}},
	{name: "import --dry-run", line: "import backup.tar --unsigned --dry-run", needs: []string{"export --backup"}},
	{name: "delete of one tag", line: "delete --yes " + pushedImage, isRepeated: true},
	{name: "delete -f --dry-run", line: "delete --dry-run -f pushed.txt"},
	{name: "delete -f", line: "delete --yes -f pushed.txt", isRepeated: true},
	{name: "delete REPOSITORY:*", line: "delete --yes " + hosted + "/team/main:*"},
	{name: "purge --expired", line: "purge --yes --expired", isRepeated: true, needs: []string{"delete -f"}},
	{name: "purge --deleted", line: "purge --yes --deleted", needs: []string{"delete -f"}},
	{name: "import", line: "import backup.tar --unsigned", needs: []string{"export --backup", "delete REPOSITORY:*"}},

	{name: "recall -f --dry-run", line: "recall --because bench --dry-run -f digests.txt"},
	{name: "recall -f", line: "recall --because bench --yes -f digests.txt"},
	{name: "recall", needs: []string{"recall -f"}},
	{name: restart},
	{name: "ls after a recall", line: "ls", needs: []string{"recall -f", restart}},

	{name: "purge -f --dry-run", line: "purge --dry-run -f cached2.txt"},
	{name: "purge -f", line: "purge --yes -f cached2.txt", isRepeated: true},
	{name: "purge REPOSITORY:*", line: "purge --yes " + upstream + "/team/main:*"},
}

// writeLists writes the files that the jobs read. Each list has images of the large repository and of all small ones.
func (s *site) writeLists() error {
	files := map[string][]string{"aliases.yaml": {"upstreams: {" + upstream + ": {}}", "aliases:"}}
	for n := range s.images / 2 {
		img, _ := imageOf(upstream, n)
		name := "/" + img.Repo + ":" + img.Reference
		part := n / 2 % 5
		list := fmt.Sprintf("cached%d.txt", part)
		files[list] = append(files[list], upstream+name)
		if part == 3 {
			files["pushed.txt"] = append(files["pushed.txt"], hosted+name)
			files["digests.txt"] = append(files["digests.txt"], upstream+"/"+img.Repo+"@"+content.Sum(img.Manifest).String())
			files["aliases.yaml"] = append(files["aliases.yaml"], fmt.Sprintf("- {from: %s/old%d/**, to: %[1]s/new%[2]d/**}", upstream, n))
		}
	}
	for name, lines := range files {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			return err
		}
	}
	return nil
}
