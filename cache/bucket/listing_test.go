package bucket

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// oddLister lists by directory like SeaweedFS, and like MinIO has nothing after some keys. Only its continuation tokens are reliable.
func oddLister(t *testing.T, repos ...string) *Bucket {
	transport := answering(func(r *http.Request) *http.Response {
		w, q := httptest.NewRecorder(), r.URL.Query()
		w.Header().Set("Content-Type", "application/xml")
		from, _ := strconv.Atoi(q.Get("continuation-token"))
		if q.Get("start-after") != "" && from == 0 {
			from = len(repos)
		}
		to := min(from+2, len(repos))
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%d</NextContinuationToken>", to < len(repos), to)
		for _, repo := range repos[from:to] {
			fmt.Fprintf(w, "<Contents><Key>%s%s!</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>", q.Get("prefix"), repo)
		}
		fmt.Fprint(w, "</ListBucketResult>")
		return w.Result()
	})
	c, err := NewClient(ClientOptions{Endpoint: url.URL{Scheme: "http", Host: "store.test"}, Region: "auto", Bucket: "images", Transport: transport,
		Login: func(context.Context) (Login, error) { return Login{AccessKey: "key", SecretKey: "secret"}, nil }})
	if err != nil {
		t.Fatal(err)
	}
	return open(t, c)
}

func TestListsAreCompleteWhateverTheStoresOrder(t *testing.T) {
	repos := []string{"a/app", "a", "a-x", "m/app/x", "m/app", "m", "m-x/app", "m-x", "z"}
	b := oddLister(t, repos...)
	for page := 1; page <= len(repos)+1; page++ {
		var listed, catalog []string
		err := b.list(t.Context(), shortPatience, "names/", "", page, func(o Object) bool {
			listed = append(listed, strings.TrimSuffix(strings.TrimPrefix(o.Key, "names/"), "!"))
			return true
		})
		if err != nil || !slices.Equal(listed, repos) {
			t.Errorf("in pages of %d: got %q and %v, want %q", page, listed, err, repos)
		}
		for last := ""; ; last = catalog[len(catalog)-1] {
			names, err := b.Repositories(t.Context(), app.Registry, last, page)
			if err != nil {
				t.Fatal(err)
			}
			if len(names) == 0 {
				break
			}
			catalog = append(catalog, names...)
		}
		if want := slices.Sorted(slices.Values(repos)); !slices.Equal(catalog, want) {
			t.Errorf("the catalog in pages of %d: got %q, want %q", page, catalog, want)
		}
	}
}
