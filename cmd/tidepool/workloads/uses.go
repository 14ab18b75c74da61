package workloads

import "cmp"

// Use says how a cluster uses one of its Images.
type Use struct {
	IsObserved         bool // its digest is only what a pod reports
	OnLinux, OnWindows bool
}

// placement is what a pod's spec says about where it runs.
type placement struct {
	NodeName     string
	OS           struct{ Name string }
	NodeSelector struct {
		OS string `json:"kubernetes.io/os"`
	}
}

type placedImage struct {
	image string
	placement
}

// Uses returns the use of each image. A pod that is neither on a Windows node nor selects one counts for Linux.
func (v *Inventory) Uses() map[string]Use {
	all := map[string]Use{}
	for p := range v.placed {
		use := all[p.image]
		_, isInSpec := v.named[p.image]
		isWindows := v.isOnWindows(p.placement)
		all[p.image] = Use{IsObserved: !isInSpec, OnLinux: use.OnLinux || !isWindows, OnWindows: use.OnWindows || isWindows}
	}
	return all
}

func (v *Inventory) isOnWindows(p placement) bool {
	return cmp.Or(v.systems[p.NodeName], p.OS.Name, p.NodeSelector.OS) == "windows"
}
