package buckets

import (
	"net/http"
	"testing"
)

func TestRedirectsThatClientsFollow(t *testing.T) {
	for _, x := range []struct {
		host, to     string
		login, wants bool
	}{
		{"cache.corp", "https://s3.corp/b", true, true},
		{"cache.corp", "https://s3.cache.corp/b", true, false},
		{"cache.corp", "http://203.0.113.7/b", false, true},
		{"cache.corp", "http://10.1.2.3:7070/b", false, false},
		{"cache.corp", "http://[fd00::1]:7070/b", false, false},
		{"cache.corp", "http://127.0.0.1:7070/b", false, false},
		{"10.1.2.3:5000", "http://10.1.2.3:7070/b", false, true},
	} {
		r := &http.Request{Host: x.host, Header: http.Header{}}
		if x.login {
			r.SetBasicAuth("ann", "secret")
		}
		if canFollow(r, x.to) != x.wants {
			t.Errorf("%+v", x)
		}
	}
}
