package config

import (
	"encoding"
	"reflect"
	"regexp"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// The schema's forms accept what the program reads, and refuse what is something else.
func TestForms(t *testing.T) {
	for _, c := range []struct {
		value    encoding.TextUnmarshaler
		is, isNo []string
	}{
		{new(Size), []string{"512MiB", "512 MB", "1.5GiB", "200g", "1,000,000", "1000000", "0"}, []string{"", "many", "12x", "2,5 GB", "-1GB", "80%"}},
		{new(Budget), []string{"80%", "50% of free", "50% of free, at most 40GiB", "2TB"}, []string{"80% of it", "%", "all", "0%", "96%"}},
		{new(Clock), []string{"22:00", "6:30", "24:00"}, []string{"25:00", "22", "10:60"}},
		{new(Cron), []string{"30 2 * * *", "*/15 0-6,22 1 JAN-mar mon-fri", "05 02 * * 7", "@daily", "@every 2h", "CRON_TZ=UTC 0 0 * * 0"},
			[]string{"61 2 * * *", "0 24 * * *", "0 0 32 * *", "0 0 * 13 *", "0 0 * * 8", "30 2 * *", "daily"}},
		{new(access.Who), []string{"anyone", "user:ann", "network:10.0.0.0/8"}, []string{"anybody", "ann", "user:", "users:ann"}},
		{new(Rate), []string{"off", "Off", "8MiB/s", "8 MiB/s", "100Mbit/s", "100Mbps", "1.5GB/s", "8M/s"}, []string{"20Mb/s", "20MB", "fast", "8MiB/m"}},
		{new(Network), []string{"10.1.0.0/16", "10.1.2.3", "2001:db8::/48"}, []string{"office", "10.1.*", "10.0.0.0/"}},
		{new(Pace), []string{"100/m", "10/s", "5000/h", "off"}, []string{"100", "100/d", "m"}},
		{new(Share), []string{"10%", "0%", "90 %"}, []string{"10", "100%"}},
		{new(Price), []string{"0.09", ".09", "0", "12", " 1.5 "}, []string{"", "$0.09", "0,09", "-1", "1e3", "NaN", "free"}},
		{new(Duration), []string{"90s", "5m", "1h30m", "1h 30m", "30d", "2w", "2w3d4h", "1.5h", "250ms", "0", "0s", "forever", "Forever"}, []string{"2x", "5", "-5m", "soon", "1 day", "1d2w", "never"}},
		{new(Freshness), []string{"never", "5m", "forever"}, []string{"always"}},
		{new(Bound), []string{"5m", "forever"}, []string{"never"}},
		{new(Term), []string{"5m", "1s"}, []string{"5"}},
		{new(Address), []string{":5000", "127.0.0.1:5000", "[::1]:5000", "off", "tidepool.corp:80"}, []string{"5000", "http://a:1", "a:b"}},
		{new(Proxy), []string{"off", "http://a", "HTTPS://a:1/", "socks5h://a:b@[::1]:1080", "a.corp:3128"}, []string{"none", "a.corp", "ftp://a"}},
		{new(Endpoint), []string{"https://a", "http://a.corp:5000/path", "HTTPS://a", "https://[::1]:5000"}, []string{"ftp://a", "a.corp", "https://", "https://me@a", "https://a?b"}},
	} {
		typ := reflect.TypeOf(c.value).Elem()
		form := regexp.MustCompile(textSchema(reflect.Zero(typ))["pattern"].(string))
		for _, text := range c.is {
			if err := c.value.UnmarshalText([]byte(text)); err != nil || !form.MatchString(text) {
				t.Errorf("%s: %q: the program says %v, the form matches: %t", typ.Name(), text, err, form.MatchString(text))
			}
		}
		for _, text := range c.isNo {
			if err := c.value.UnmarshalText([]byte(text)); err == nil || text != "" && form.MatchString(text) {
				t.Errorf("%s: %q: the program says %v, the form matches: %t", typ.Name(), text, err, form.MatchString(text))
			}
		}
	}
}
