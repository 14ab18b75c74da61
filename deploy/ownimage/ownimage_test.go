package ownimage

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

func dockerfile(t *testing.T) string {
	text, err := os.ReadFile("../../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\\\n", " ")
}

func TestConfigIsThatOfTheDockerfile(t *testing.T) {
	_, last, _ := strings.Cut(dockerfile(t), "FROM scratch\n")
	want := v1.Config{Labels: map[string]string{}, ExposedPorts: map[string]struct{}{}}
	list := func(text string) (all []string) {
		if err := json.Unmarshal([]byte(text), &all); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return all
	}
	for line := range strings.Lines(strings.ReplaceAll(last, "$VERSION", "1.2.3")) {
		switch instruction, args, _ := strings.Cut(strings.TrimSpace(line), " "); instruction {
		case "", "#", "ARG", "COPY":
		case "LABEL":
			for _, label := range regexp.MustCompile(`(\S+)="(.*?)"`).FindAllStringSubmatch(args, -1) {
				want.Labels[label[1]] = label[2]
			}
		case "USER":
			want.User = args
		case "ENV":
			want.Env = strings.Fields(args)
		case "VOLUME":
			want.Volumes = map[string]struct{}{args: {}}
		case "EXPOSE":
			for port := range strings.FieldsSeq(args) {
				want.ExposedPorts[port+"/tcp"] = struct{}{}
			}
		case "HEALTHCHECK":
			options, command, _ := strings.Cut(args, " CMD ")
			option := func(name string) time.Duration {
				d, _ := time.ParseDuration(regexp.MustCompile(`--` + name + `=(\S+)`).FindStringSubmatch(options)[1])
				return d
			}
			want.Healthcheck = &v1.HealthConfig{Test: append([]string{"CMD"}, list(command)...),
				Interval: option("interval"), Timeout: option("timeout"), StartPeriod: option("start-period")}
		case "ENTRYPOINT":
			want.Entrypoint = list(args)
		case "CMD":
			want.Cmd = list(args)
		default:
			t.Errorf("the Dockerfile has %s, which Config and this test lack", instruction)
		}
	}
	if got := Config("1.2.3"); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v, as in the Dockerfile", got, want)
	}
}

func TestLayerHasTheFilesOfTheDockerfile(t *testing.T) {
	layer, err := Layer([]byte("binary"), []byte("roots"))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(bytes.NewReader(layer)); ; {
		h, err := r.Next()
		if err != nil {
			break
		}
		data, _ := io.ReadAll(r)
		files[strings.TrimSuffix(h.Name, "/")] = string(data)
	}
	for _, m := range regexp.MustCompile(`(?:echo '([^']*)' >)?/out/([\w/]*\w)`).FindAllStringSubmatch(dockerfile(t), -1) {
		if got, ok := files[m[2]]; !ok || m[1] != "" && got != m[1]+"\n" {
			t.Errorf("the layer has %q for /%s (present: %v), want %q, as in the Dockerfile", got, m[2], ok, m[1])
		}
	}
}

// The legacy builder sets none of BuildKit's platform variables, and rejects an empty --platform.
func TestDockerfileNeedsNoBuildKit(t *testing.T) {
	if needs := regexp.MustCompile(`--platform=\$(\w+|\{\w+\})|--mount=|--link|--chmod=|<<`).FindString(dockerfile(t)); needs != "" {
		t.Errorf("the Dockerfile has %q, want only what both builders understand", needs)
	}
}
