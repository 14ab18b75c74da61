package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// pullsTime is longer than servers read their audit logs for.
const pullsTime = 90 * time.Second

// DigestsOf returns the digests that were recalled, and all that are refused with them.
func DigestsOf(answer recalls.Recalled) (recalled, all []string) {
	for _, i := range answer.Images {
		if i.Error == "" {
			recalled = append(recalled, i.Digest)
			all = append(append(all, i.Digest), i.Platforms...)
			for _, index := range i.Indexes { // nodes know a platform by the digest of its index
				_, digest, _ := strings.Cut(index, "@")
				if !slices.Contains(all, digest) {
					all = append(all, digest)
				}
			}
		}
	}
	return recalled, all
}

// pullsPath is the only query that is sent with POST.
const pullsPath = "/api/v1/pulls"

// AskPulls asks who has pulled images.
func AskPulls(ctx context.Context, find AdminFinder, digests []string) (doc recalls.Pulls, err error) {
	t, err := find()
	if err != nil {
		return doc, err
	}
	ctx, cancel := context.WithTimeout(ctx, pullsTime)
	defer cancel()
	_, err = t.CallLong(ctx, http.MethodPost, pullsPath, admin.PullsOrder{Images: digests}, &doc)
	return doc, err
}

// ShowPulls shows who has pulled images.
func ShowPulls(out io.Writer, doc recalls.Pulls) error {
	fmt.Fprintln(out, "\nPulled by:")
	listed := slices.DeleteFunc(slices.Clone(doc.Members), func(m recalls.MemberPulls) bool { return m.HasLeft })
	former := len(doc.Members) - len(listed)
	if former <= maxFormerMembers {
		listed = doc.Members
	}
	for _, m := range listed {
		if err := showPullsOf(out, m); err != nil {
			return err
		}
	}
	if former > maxFormerMembers {
		fmt.Fprintf(out, "  %d former members: unknown: search their audit logs for the digests (POST %s lists them)\n", former, pullsPath)
	}
	return nil
}

// maxFormerMembers is how many get a line each. An autoscaler leaves thousands.
const maxFormerMembers = 3

func showPullsOf(out io.Writer, m recalls.MemberPulls) error {
	name := ""
	if m.Member != "" {
		name = Printable(m.Member) + ": "
	}
	since := When(out, m.Since)
	switch {
	case m.Unknown != "":
		fmt.Fprintf(out, "  %sunknown: %s\n", name, Printable(m.Unknown))
		return nil
	case len(m.Pulls) == 0:
		fmt.Fprintf(out, "  %snobody since %s\n", name, since)
	default:
		fmt.Fprintf(out, "  %ssince %s\n", name, since)
		table := NewTable(out, "    CLIENT", "USER", "REQUESTS", "LAST PULL", "IMAGE").Optional("REQUESTS")
		for _, p := range m.Pulls {
			table.Row("    "+p.Client, cmp.Or(p.User, "-"), p.Requests, p.Last, p.Image+"@"+p.Digest)
		}
		if err := table.Flush(); err != nil {
			return err
		}
	}
	for _, missing := range m.Missing {
		fmt.Fprintf(out, "    missing from this list: %s\n", Printable(missing))
	}
	return nil
}

// shortHex is enough of a digest to find it in a list of images.
const shortHex = 16

// ShowNodeCommands prints the commands that find and remove images on nodes. Docker and Podman remove by image ID, because an image survives
// under its other names. Podman's -f would also kill running containers.
func ShowNodeCommands(out io.Writer, digests []string) {
	var marks []string
	for _, d := range digests {
		_, hex, _ := strings.Cut(d, ":")
		marks = append(marks, hex[:min(len(hex), shortHex)])
	}
	const pod = `{.spec.nodeName}{" "}{.metadata.namespace}{"/"}{.metadata.name}{" "}{.status.containerStatuses[*].imageID}{"\n"}`
	fmt.Fprintf(out, `
Nodes keep their local copies. To find the pods that run it:
  kubectl get pods -A -o jsonpath='{range .items[*]}%[2]s{end}' | grep -E '%[1]s'
To remove it from a node, once its containers are gone:
  crictl images --digests --no-trunc | awk '/%[1]s/ {print $1 "@" $3}' | xargs -r crictl rmi
  docker images -a --digests --format '{{.ID}} {{.Digest}}' --no-trunc | awk '/%[1]s/ {print $1}' | sort -u | xargs -r docker rmi -f
  podman images -a --format '{{.ID}} {{.Digest}}' | awk '/%[1]s/ {print $1}' | sort -u | xargs -rI ID sh -c 'podman untag ID; podman rmi ID'
`, strings.Join(marks, "|"), pod)
}
