package nodes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// Report is the feature's part of the status.
type Report struct {
	Clusters []Verdict `json:"clusters"`
	Denied   []string  `json:"denied,omitempty"` // repositories that nodes asked for in the last day, and that need credentials
}

// DeniedAdvice is what to do about Report.Denied.
const DeniedAdvice = "if pods pull them with imagePullSecrets, they bypass the cache: give the upstream credentials, or access: caller"

// Verdict says whether a new node of one cluster could start during an outage. It could if there are neither obstacles nor doubts.
type Verdict struct {
	List      string   `json:"list,omitempty"`
	Obstacles []string `json:"obstacles,omitempty"`
	Doubts    []string `json:"doubts,omitempty"` // the evidence that is missing

	ImagesSafe bool  `json:"images_safe"`         // every boot image is known to be safe
	LastBoot   *Boot `json:"last_boot,omitempty"` // nil: no node has been seen getting its first images through tidepool

	Nodes       int      `json:"nodes"`
	Unseen      int      `json:"unseen"`                 // how many of them have never pulled through tidepool
	UnseenNames []string `json:"unseen_names,omitempty"` // for those who may see clients
}

// Boot is when a node got its first images through tidepool.
type Boot struct {
	Node    string    `json:"node,omitempty"` // for those who may see clients
	At      time.Time `json:"at"`
	Address string    `json:"address"` // the URL that it used
}

const staleListDoubt = "the image list is more than a day old: check its CronJob"

const (
	maxNames  = 100
	staleList = 25 * time.Hour // a daily schedule is still current
)

// Assessment makes the Report from that on all images in use, which another feature provides and which may be nil.
type Assessment func(images *cache.InUseReport) *Report

// Status returns an Assessment, or nil if there is nothing to say. Whoever sends no list of nodes has not asked about new ones.
func (s *service) Status(ctx context.Context) any {
	clusters := s.knownClusters()
	showsNames := feature.MayShowClients(ctx)
	r := &Report{Clusters: []Verdict{}}
	if showsNames {
		r.Denied = s.deniedRepositories()
	}
	if len(clusters) == 0 && len(r.Denied) == 0 {
		return nil
	}
	return Assessment(func(images *cache.InUseReport) *Report {
		for _, list := range slices.Sorted(maps.Keys(clusters)) {
			f := clusters[list]
			v := Verdict{List: list, Nodes: len(f.Cluster.Nodes)}
			if s.Now().Sub(f.At) > staleList {
				v.Doubts = append(v.Doubts, staleListDoubt)
			}
			s.checkBoots(&v, f.History, showsNames)
			deniedNodes := s.checkRules(&v, f, showsNames)
			s.checkImages(ctx, &v, f.Cluster, images, showsNames)
			s.countUnseen(&v, f.Cluster.Nodes, deniedNodes, showsNames)
			r.Clusters = append(r.Clusters, v)
		}
		return r
	})
}

// countUnseen adds the nodes that have never pulled through tidepool to a verdict, except those that are reported as denied.
func (s *service) countUnseen(v *Verdict, nodes []workloads.Node, deniedNodes []string, showsNames bool) {
	unidentified := s.lastUnidentifiedPull(s.listedPulls())
	for _, n := range nodes {
		mayHavePulled := unidentified != nil && unidentified.At.After(n.Created.Add(-resolution))
		if mayHavePulled || s.find(sighting{kind: pulled}, n, resolution) != nil || slices.Contains(deniedNodes, n.Name) {
			continue
		}
		v.Unseen++
		if showsNames && len(v.UnseenNames) < maxNames {
			v.UnseenNames = append(v.UnseenNames, n.Name)
		}
	}
}

func (s *service) deniedRepositories() (repos []string) {
	for _, x := range s.sightings.All() {
		repo, isDenial := strings.CutPrefix(x.Of, denied+" ")
		registry, _, _ := strings.Cut(repo, "/")
		upstream := s.Live().Upstream(registry)
		isAnonymous := !upstream.Private && upstream.Callers == 0
		if isDenial && isAnonymous && s.Now().Sub(x.At) <= keptUnlisted {
			repos = append(repos, repo)
		}
	}
	slices.Sort(repos)
	return repos[:min(len(repos), maxNames)]
}

// Summary returns the answer in a sentence.
func Summary(v Verdict) string {
	switch {
	case len(v.Obstacles) > 0:
		return "a new node could not start during an outage"
	case len(v.Doubts) > 0:
		return "it is unknown whether a new node could start during an outage"
	}
	return "a new node could start during an outage"
}

// Evidence describes the facts that are known, a line each.
func Evidence(v Verdict) (lines []string) {
	if v.ImagesSafe {
		lines = append(lines, "all boot images are safe")
	}
	if b := v.LastBoot; b != nil {
		when := b.At.UTC().Format("2006-01-02 15:04 MST")
		lines = append(lines, fmt.Sprintf("%s got its first images through %s on %s", cmp.Or(b.Node, "a node"), b.Address, when))
	}
	return lines
}

// NeedsAttention reports whether a verdict calls for action. Evidence that has never existed does not: many platforms cannot supply it.
func NeedsAttention(v Verdict) bool {
	hasLapsed := v.LastBoot != nil && len(v.Doubts) > 0
	return len(v.Obstacles) > 0 || hasLapsed || slices.Contains(v.Doubts, staleListDoubt)
}

// Bypassing describes the nodes that have never pulled through tidepool; it is empty if there are none.
func Bypassing(v Verdict) string {
	if v.Unseen == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d nodes never pulled through tidepool%s", v.Unseen, v.Nodes, firstFew(v.UnseenNames))
}

// Denials describes Denied; it is empty if there are none.
func Denials(r *Report) string {
	if len(r.Denied) == 0 {
		return ""
	}
	return "registries denied these repositories to nodes" + firstFew(r.Denied)
}

func firstFew(names []string) string {
	const few = 10
	if len(names) == 0 {
		return ""
	}
	if len(names) > few {
		names = append(names[:few:few], "…")
	}
	return ": " + strings.Join(names, ", ")
}
