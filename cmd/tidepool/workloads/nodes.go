package workloads

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Cluster is what decides whether a new node could start.
type Cluster struct {
	Nodes      []Node            `json:"nodes"`
	BootImages []string          `json:"boot_images,omitempty"` // the sandbox image, and those of DaemonSets and static pods
	HasSandbox bool              `json:"has_sandbox,omitempty"` // the sandbox image is among them, or comes with the nodes
	NotKept    map[string]string `json:"not_kept,omitempty"`    // why the list did not take some of these images
	Addresses  []string          `json:"addresses,omitempty"`   // at which new nodes can reach tidepool, as far as the chart knows
}

// Node is a Linux node.
type Node struct {
	Name      string    `json:"name"`
	Created   time.Time `json:"created,omitzero"`
	Addresses []string  `json:"addresses,omitempty"` // its IP addresses and host names

	// FirstImages are the boot images that it has. Only the newest nodes that are ready have them.
	FirstImages []string `json:"first_images,omitempty"`
}

// newestNodes is how many nodes are sent with their first images. Only the last boots matter, and there may be thousands of nodes.
const newestNodes = 20

// objectMetadata and bootStatus are parts of an object.
type objectMetadata struct {
	Name, Continue    string
	CreationTimestamp time.Time
	OwnerReferences   []struct{ Kind string }
}

type bootStatus struct {
	Addresses, Images, Conditions json.RawMessage // other kinds of objects use these names for other types
	DesiredNumberScheduled        *int            // only a DaemonSet has it, and the items of a list do not state their kind
}

// boot is the part of an Inventory that concerns new nodes.
type boot struct {
	nodes  map[string]reportedNode
	images map[placedImage]bool // of DaemonSets and static pods, and whether the node already has them
}

type reportedNode struct {
	Node
	isReady bool
	pauses  []string // the images on its disk that may be its sandbox
}

// pause matches the names that distributions give the sandbox image, such as rancher/mirrored-pause:3.6.
var pause = regexp.MustCompile(`(^|[/-])pause(-[a-z0-9]+)?[:@][^/]*$`)

// MayBeSandbox reports whether a repository may have a sandbox image. It is cheap enough for every request.
func MayBeSandbox(repo string) bool { return strings.Contains(repo, "pause") }

// addBoot records what an object says about new nodes. ids has the image IDs of a pod's containers.
func (v *Inventory) addBoot(o *object, ids map[string]string) {
	if v.boot.nodes == nil {
		v.boot = boot{nodes: map[string]reportedNode{}, images: map[placedImage]bool{}}
	}
	isOnEveryNode := func(owner struct{ Kind string }) bool { return owner.Kind == "DaemonSet" || owner.Kind == "Node" }
	switch {
	case slices.ContainsFunc(o.Metadata.OwnerReferences, isOnEveryNode):
		v.addBootImages(&o.Spec, ids)
	case o.Status.DesiredNumberScheduled != nil && o.Spec.Template != nil: // its first pod may be on the next node
		v.addBootImages(&o.Spec.Template.Spec, nil)
	case o.Status.NodeInfo.OperatingSystem == "linux" && o.Metadata.Name != "":
		v.boot.nodes[o.Metadata.Name] = nodeOf(o)
	}
}

func (v *Inventory) addBootImages(s *spec, ids map[string]string) {
	for _, c := range slices.Concat(s.Containers, s.InitContainers) {
		image := placedImage{strings.TrimSpace(c.Image), s.placement}
		if image.image != "" {
			v.boot.images[image] = v.boot.images[image] || ids[c.Name] != ""
		}
	}
}

func nodeOf(o *object) reportedNode {
	type condition struct{ Type, Status string }
	var addresses []struct{ Address string }
	var images []struct{ Names []string }
	var conditions []condition
	_ = json.Unmarshal(o.Status.Addresses, &addresses) // each may be missing
	_ = json.Unmarshal(o.Status.Images, &images)
	_ = json.Unmarshal(o.Status.Conditions, &conditions)
	node := reportedNode{Name: o.Metadata.Name, Created: o.Metadata.CreationTimestamp}
	node.isReady = slices.Contains(conditions, condition{"Ready", "True"})
	for _, a := range addresses {
		node.Addresses = append(node.Addresses, a.Address)
	}
	for _, image := range images {
		names := slices.DeleteFunc(image.Names, func(name string) bool { return !pause.MatchString(name) })
		if i := slices.IndexFunc(names, isLocal); i >= 0 {
			node.pauses = names[i : i+1]
			break
		}
		if slices.ContainsFunc(names, hasNoDigest) {
			names = slices.DeleteFunc(names, func(name string) bool { return !hasNoDigest(name) })
		}
		node.pauses = append(node.pauses, names...)
	}
	return node
}

// isLocal reports whether an image is part of the machine image, as the sandbox is on EKS.
func isLocal(image string) bool { return strings.HasPrefix(image, "localhost/") }

func hasNoDigest(image string) bool { return !strings.Contains(image, "@") }

// sandboxOf returns the sandbox image of a node, which no object names, or "". The node may also have an earlier one, or one that pods
// use as a placeholder.
func (v *Inventory) sandboxOf(n reportedNode) string {
	candidates := slices.DeleteFunc(slices.Clone(n.pauses), func(image string) bool {
		_, isInSpec := v.named[image]
		return isInSpec
	})
	if len(candidates) == 0 {
		candidates = n.pauses
	}
	if len(candidates) == 0 {
		return ""
	}
	return slices.MaxFunc(candidates, compareVersions)
}

var number = regexp.MustCompile(`[0-9]+`)

// compareVersions orders images by the numbers in their tags.
func compareVersions(a, b string) int {
	numbers := func(image string) []string {
		name, _, _ := strings.Cut(image[strings.LastIndex(image, "/")+1:], "@")
		_, tag, _ := strings.Cut(name, ":")
		return number.FindAllString(tag, -1)
	}
	return slices.CompareFunc(numbers(a), numbers(b), func(x, y string) int { return cmp.Or(len(x)-len(y), strings.Compare(x, y)) })
}

// sandboxes returns the sandbox images that nodes pull.
func (v *Inventory) sandboxes() (all []string) {
	for _, n := range v.boot.nodes {
		if image := v.sandboxOf(n); image != "" && !isLocal(image) {
			all = append(all, image)
		}
	}
	return all
}

// nextSandbox returns the sandbox image that the next node will probably use. A node reports only its 50 largest images, and OpenShift's
// is not named pause, so it may instead be among the extra images that the user has listed.
func (v *Inventory) nextSandbox(newestFirst []reportedNode, extra []string) string {
	for _, n := range newestFirst {
		if image := v.sandboxOf(n); image != "" {
			return image
		}
	}
	if len(extra) == 0 || len(newestFirst) == 0 { // Without nodes, the list does not describe a cluster.
		return ""
	}
	return extra[max(0, slices.IndexFunc(extra, pause.MatchString))]
}

// Cluster returns the nodes and what they need to start. extra are images that the user has listed.
func (v *Inventory) Cluster(extra []string) Cluster {
	nodes := slices.SortedFunc(maps.Values(v.boot.nodes), func(a, b reportedNode) int {
		return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.Name, b.Name))
	})
	sandbox := v.nextSandbox(nodes, extra)
	var needed []string
	present := map[string][]string{} // by node
	for p, isPresent := range v.boot.images {
		if !v.isOnWindows(p.placement) {
			needed = append(needed, p.image)
		}
		if isPresent {
			present[p.NodeName] = append(present[p.NodeName], p.image)
		}
	}
	c := Cluster{Nodes: []Node{}, BootImages: withSandbox(needed, sandbox), HasSandbox: sandbox != ""}
	for i, n := range nodes {
		if i < newestNodes && n.isReady && c.HasSandbox {
			n.FirstImages = withSandbox(present[n.Name], cmp.Or(v.sandboxOf(n), sandbox))
		}
		c.Nodes = append(c.Nodes, n.Node)
	}
	slices.SortFunc(c.Nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return c
}

// withSandbox adds a sandbox image that nodes have to pull, and sorts the images.
func withSandbox(images []string, sandbox string) []string {
	if sandbox != "" && !isLocal(sandbox) {
		images = append(images, sandbox)
	}
	slices.Sort(images)
	return slices.Compact(images)
}
