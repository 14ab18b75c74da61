// Package workloads finds the images that a Kubernetes cluster runs or may start, and the platforms of its nodes. It reads the JSON of the
// API server, directly or as kubectl prints it.
package workloads

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
)

// Inventory is what some Kubernetes objects need. The zero value is empty.
type Inventory struct {
	running   map[string]bool // images with the digest that a pod has
	named     map[string]bool // images as specs name them, and whether a pod runs them
	platforms map[string]bool
	systems   map[string]string // by node
	placed    map[placedImage]bool
	boot      boot
}

// Images returns the images, sorted. One that a pod runs has that pod's digest, because its tag may have moved since.
func (v *Inventory) Images() []string {
	all := slices.AppendSeq(v.sandboxes(), maps.Keys(v.running))
	for image, isRunning := range v.named {
		if !isRunning {
			all = append(all, image)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Platforms returns those of the nodes, sorted.
func (v *Inventory) Platforms() []string { return slices.Sorted(maps.Keys(v.platforms)) }

// object has the fields that matter of pods, nodes and workloads. The items of the API server's lists do not say their kind.
type object struct {
	Metadata objectMetadata
	Spec     spec
	Status   struct {
		bootStatus
		Phase                                    string
		ContainerStatuses, InitContainerStatuses []struct{ Name, ImageID string }
		NodeInfo                                 struct{ OperatingSystem, Architecture string }
	}
}

type spec struct {
	placement
	Containers, InitContainers []struct{ Name, Image string }
	Volumes                    []struct{ Image struct{ Reference string } }
	Template, JobTemplate      *struct{ Spec spec }
}

func (v *Inventory) add(o *object) {
	if v.named == nil {
		v.running, v.named, v.platforms = map[string]bool{}, map[string]bool{}, map[string]bool{}
		v.systems = map[string]string{}
		v.placed = map[placedImage]bool{}
	}
	if system := o.Status.NodeInfo.OperatingSystem; system != "" && o.Metadata.Name != "" {
		v.systems[o.Metadata.Name] = system
	}
	if node := o.Status.NodeInfo; node.Architecture == "arm" { // Kubernetes has no variants, and runs on no earlier one
		v.platforms[node.OperatingSystem+"/arm/v7"] = true
	} else if node.OperatingSystem != "" && node.Architecture != "" {
		v.platforms[node.OperatingSystem+"/"+node.Architecture] = true
	}
	if o.Status.Phase == "Succeeded" || o.Status.Phase == "Failed" { // such a pod never starts again
		return
	}
	ids := map[string]string{}
	for _, c := range slices.Concat(o.Status.ContainerStatuses, o.Status.InitContainerStatuses) {
		ids[c.Name] = c.ImageID
	}
	v.addBoot(o, ids)
	v.addSpec(&o.Spec, ids)
}

func (v *Inventory) addSpec(s *spec, ids map[string]string) {
	for _, c := range slices.Concat(s.Containers, s.InitContainers) {
		v.addImage(c.Image, ids[c.Name], s.placement)
	}
	for _, volume := range s.Volumes {
		v.addImage(volume.Image.Reference, "", s.placement)
	}
	for _, template := range []*struct{ Spec spec }{s.Template, s.JobTemplate} {
		if template != nil {
			v.addSpec(&template.Spec, nil)
		}
	}
}

// addImage adds the image of a container. id is what the runtime reports: NAME@DIGEST, a local ID, or nothing yet.
func (v *Inventory) addImage(image, id string, at placement) {
	if image = strings.TrimSpace(image); image == "" {
		return
	}
	name, digest, hasDigest := strings.Cut(strings.TrimPrefix(id, "docker-pullable://"), "@")
	repo, _, hasTag := strings.Cut(path.Base(image), ":")
	isObserved := hasDigest && !strings.Contains(image, "@")
	isRunning := isObserved && path.Base(name) == repo // otherwise the node got it under another name first, whose digest may differ
	if isRunning {
		name = image
		if !hasTag {
			name += ":latest"
		}
	}
	if isObserved {
		v.running[name+"@"+digest] = true
		v.placed[placedImage{name + "@" + digest, at}] = true
	}
	v.named[image] = v.named[image] || isRunning
	v.placed[placedImage{image, at}] = true
}

// ErrOtherFormat means that a text is not JSON of Kubernetes objects.
var ErrOtherFormat = errors.New("it is not JSON of Kubernetes objects")

// Read adds the objects of a text that kubectl get -o json has printed, once or several times. It holds one object in memory at a time.
func (v *Inventory) Read(r io.Reader) error {
	d := json.NewDecoder(r)
	for {
		if _, err := v.readDocument(d); err != nil {
			return err
		}
		if !d.More() {
			return nil
		}
	}
}

// readDocument reads an object or a list of objects, and returns the token for the list's next page.
func (v *Inventory) readDocument(d *json.Decoder) (nextPage string, err error) {
	if first, err := d.Token(); err != nil || first != json.Delim('{') {
		return "", ErrOtherFormat
	}
	var own object
	isKubernetes := false
	for err == nil && d.More() {
		var key json.Token
		if key, err = d.Token(); err != nil {
			break
		}
		switch key {
		case "items":
			err = v.readItems(d)
		case "spec":
			err = d.Decode(&own.Spec)
		case "status":
			err = d.Decode(&own.Status)
		case "metadata":
			err = d.Decode(&own.Metadata)
		default:
			isKubernetes = isKubernetes || key == "apiVersion"
			err = d.Decode(new(json.RawMessage))
		}
	}
	if err == nil {
		_, err = d.Token()
	}
	switch {
	case !isKubernetes:
		return "", ErrOtherFormat
	case err != nil:
		return "", fmt.Errorf("the list of Kubernetes objects is truncated or invalid: %w", err)
	}
	v.add(&own)
	return own.Metadata.Continue, nil
}

func (v *Inventory) readItems(d *json.Decoder) error {
	first, err := d.Token()
	if err != nil || first == nil {
		return err
	}
	if first != json.Delim('[') {
		return errors.New("items is not an array")
	}
	for d.More() {
		var o object
		if err := d.Decode(&o); err != nil {
			return err
		}
		v.add(&o)
	}
	_, err = d.Token()
	return err
}
