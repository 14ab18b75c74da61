package convert

import (
	"cmp"
	"net/url"
	"strings"
)

// bucket is where pushed images are kept.
type bucket struct {
	URL           string    `yaml:"url"`
	Cached        bool      `yaml:"cached,omitempty"`
	Endpoint      string    `yaml:"endpoint,omitempty"`
	Region        string    `yaml:"region,omitempty"`
	AccessKey     string    `yaml:"access_key,omitempty"`
	SecretKeyFile string    `yaml:"secret_key_file,omitempty"`
	AWS           *struct{} `yaml:"aws,omitempty,flow"`
	Style         string    `yaml:"style,omitempty"`
	StorageClass  string    `yaml:"storage_class,omitempty"`
	KMSKey        string    `yaml:"kms_key,omitempty"`
}

// s3Reasons says what to do about settings of distribution's storage in a bucket that have no counterpart.
var s3Reasons = []struct{ key, why string }{
	{"chunksize", ""}, {"multipartcopychunksize", ""}, {"multipartcopymaxconcurrency", ""}, {"multipartcopythresholdsize", ""},
	{"useragent", ""}, {"loglevel", ""}, {"secretkey", ""},
	{"sessiontoken", "temporary keys are read from the AWS_ environment variables or files, with aws: {} instead of access_key"},
	{"skipverify", "tidepool always verifies certificates: specify the object store's CA with ca_file"},
	{"v4auth", "tidepool signs with version 4 only"},
	{"encrypt", "turn on the default encryption of the bucket"},
	{"objectacl", "set the owner of new objects in the bucket's settings"},
	{"accelerate", "transfer acceleration is not supported"},
	{"usedualstack", "specify the address as endpoint: https://s3.dualstack.REGION.amazonaws.com"},
	{"usefipsendpoint", "specify the address as endpoint: https://s3-fips.REGION.amazonaws.com"},
	{"redirectendpoint", "clients get layers from tidepool; to serve large ones directly from the bucket, set direct_clients, and this address as " +
		"public_endpoint"},
}

// storage takes distribution's settings for a bucket. It reports whether there are any.
func (d *document) storage(s values) bool {
	const at = "storage.s3."
	for key, value := range s { // the driver has two names
		if rest, ok := strings.CutPrefix(key, "storage.s3aws."); ok {
			delete(s, key)
			s[at+rest] = value
		}
	}
	name := s.take(at + "bucket")
	if name == "" {
		return false
	}
	isSet := func(key string) bool { return strings.EqualFold(s[at+key], "true") }
	b := &bucket{URL: "s3://" + name + "/" + strings.TrimPrefix(strings.Trim(s.take(at+"rootdirectory"), "/")+"/tidepool", "/"),
		Region: s.take(at + "region"), AccessKey: s.take(at + "accesskey"), KMSKey: s.take(at + "keyid")}
	if b.StorageClass = s.take(at + "storageclass"); strings.EqualFold(b.StorageClass, "none") {
		b.StorageClass = ""
	}
	if b.Endpoint = s.take(at + "regionendpoint"); b.Endpoint != "" && !strings.Contains(b.Endpoint, "://") {
		scheme := "https"
		if strings.EqualFold(s[at+"secure"], "false") {
			scheme = "http"
		}
		b.Endpoint = scheme + "://" + b.Endpoint
	}
	if isSet("forcepathstyle") {
		b.Style = "path"
	}
	if b.AccessKey == "" {
		b.AWS = new(struct{})
	} else {
		b.SecretKeyFile = "/etc/tidepool/bucket-secret"
		d.note("save the secret key from %ssecretkey in %s", at, b.SecretKeyFile)
	}
	delete(s, at+"forcepathstyle")
	delete(s, at+"secure")
	if b.KMSKey != "" {
		delete(s, at+"encrypt")
	}
	for _, r := range s3Reasons {
		value, ok := s[at+r.key]
		switch delete(s, at+r.key); {
		case !ok:
		case r.why == "", strings.EqualFold(value, "false") && r.key != "v4auth", strings.EqualFold(value, "true") && r.key == "v4auth":
			d.unneeded = append(d.unneeded, at+r.key)
		default:
			d.note("%s: %s", at+r.key, r.why)
		}
	}
	for _, key := range s.keys() {
		if strings.HasPrefix(key, at) {
			delete(s, key)
			d.note("%s: no equivalent", key)
		}
	}
	d.Bucket = b
	return true
}

// oldAddress is where distribution listens while its images are copied.
const oldAddress = "127.0.0.1:5002"

// unnamedRegistry is the name of a hosted registry that has no other.
const unnamedRegistry = "registry.local"

// hosted makes a registry of tidepool's own for a configuration without an upstream.
func (d *document) hosted(host string) {
	name := unnamedRegistry
	if u, err := url.Parse(host); err == nil {
		name = cmp.Or(strings.ToLower(u.Hostname()), name)
	}
	old, both := "old."+name, "both."+name
	d.DefaultUpstream, d.WellKnown = both, new(false)
	d.Upstreams[name] = &registry{Type: "hosted"}
	d.Upstreams[old] = &registry{Endpoints: []string{"http://" + oldAddress}}
	d.Upstreams[both] = &registry{Type: "virtual", Of: []string{name, old}}
	d.note("distribution continues to serve the old images to tidepool: set its http.addr to %s and storage.redirect.disable to true, and remove "+
		"its auth, http.debug, http.tls and http.host", oldAddress)
	d.note("new images are pushed under the same names, and stored by tidepool; copy the old ones at any time, as docs/moving.md describes; then "+
		"replace %s by %s, and remove both it and %s from upstreams", both, name, old)
	if name == unnamedRegistry {
		d.note("for repositories whose names begin like a host, such as first.last/app, add hosts: {THIS-REGISTRY: %s}", both)
	} else {
		d.Hosts[name] = both
	}
}
