package twinsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
)

const (
	clusterSize = 3
	agedDisk    = 1 << 20
)

type (
	instance = deployed.Instance
	settings = deployed.Settings
)

// deploy starts the servers of the setup.
func (w *world) deploy() {
	w.exits = []*instance{w.newInstance(1)}
	if w.fault.isOfDisk() {
		w.exits[0].Environment.FS = &w.volume
	}
	w.entries = w.exits
	w.servers = w.exits
	switch w.setup.topology {
	case cluster:
		for number := 2; number <= clusterSize; number++ {
			w.exits = append(w.exits, w.newInstance(number))
		}
		w.Cluster(w.exits...)
		w.entries = w.exits
		w.servers = w.exits
	case site:
		w.entries = []*instance{w.newSite(w.exits[0])}
		w.servers = slices.Concat(w.exits, w.entries)
	}
	for _, s := range w.entries {
		s.Settings.In("upstreams", hub)["push"] = w.setup.takesPushes
	}
	w.Start(w.servers...)
	w.t.Cleanup(func() { w.Stop(w.servers...) })
}

// newInstance configures a server that talks to the registries and the bucket.
func (w *world) newInstance(number int) *instance {
	upstreams := settings{corp: w.registrySettings(corp), hub: w.registrySettings(hub)}
	upstreams[virtual] = settings{"type": "virtual", "of": []string{corp, hub}}
	if w.setup.hostsInBucket {
		upstreams[hosted] = settings{"type": "hosted"}
		upstreams[virtual] = settings{"type": "virtual", "of": []string{hosted, corp, hub}}
	}
	s := w.NewInstance(number)
	s.Settings["access"] = settings{"open": true}
	s.Settings["default_upstream"] = w.upstream()
	s.Settings["upstreams"] = upstreams
	if w.setup.isAged {
		s.Settings["disk"] = fmt.Sprint(agedDisk, "B")
	}
	if w.setup.hasBucket {
		s.Settings["bucket"] = w.bucketSettings()
	}
	return s
}

func (w *world) bucketSettings() settings {
	return settings{
		"url": "s3://" + bucketName, "endpoint": "http://" + bucketHost, "cached": true,
		"access_key": "key", "secret_key_file": w.SecretFile("bucket", "secret"),
	}
}

func (w *world) registrySettings(name string) settings {
	var urls, tokenHosts []string
	for _, r := range w.endpoints[name] {
		urls = append(urls, "https://"+r.Host)
		tokenHosts = append(tokenHosts, r.tokenHost)
	}
	s := settings{"endpoints": urls, "realm": tokenHosts, "ca_file": w.internet.CAFile}
	if w.setup.hasCredentials {
		s["credentials"] = []settings{{"username": habits.User, "password_file": w.SecretFile("password", habits.Password)}}
	}
	return s
}

func (w *world) newSite(central *instance) *instance {
	s := w.newInstance(2)
	delete(s.Settings, "bucket")
	for _, name := range []string{corp, hub} {
		clear(s.Settings.In("upstreams", name))
		s.Settings.In("upstreams", name)["endpoints"] = []string{central.URL() + "/v2/" + name}
	}
	return s
}

// age fills the disks with builds, and lets a week pass. The servers are stopped meanwhile, because a week of gossip would take too long.
func (w *world) age() {
	node := w.newSession(step{client: patientContainerd})
	defer node.close()
	past := agingtest.Site{T: w.t, Origin: w.endpoints[hub][0].Origin, Budget: agedDisk, Request: func(method, path string) int {
		response, _ := node.send(method, path, nil) // An error leaves the status at zero.
		return response.status
	}}
	past.Pull(past.Publish("history/ci", 14*len(w.exits), 8)...)
	w.Stop(w.servers...)
	time.Sleep(7 * 24 * time.Hour)
	w.Start(w.servers...)
}

// fillBucket has another server with the same bucket pull an image.
func (w *world) fillBucket(m image) {
	other := w.newInstance(9)
	w.Start(other)
	defer w.Stop(other)
	node := w.newSession(step{image: m, client: patientContainerd})
	defer node.close()
	node.server = other
	w.Must(node.pull())
	time.Sleep(10 * time.Second) // for the uploads
}
