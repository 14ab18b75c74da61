package scenario

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// scrapes holds the samples of each series, taken every scrapeInterval.
type scrapes struct {
	series map[string][]string
	count  int
}

const scrapeInterval = 5 * time.Minute

func (s *scrapes) take(w *pool) {
	for line := range strings.Lines(string(w.admin("/metrics").body)) {
		at := strings.LastIndexByte(line, ' ')
		if strings.HasPrefix(line, "tidepool_") && !strings.Contains(line, "_bucket{") {
			name := line[:at]
			for len(s.series[name]) < s.count {
				s.series[name] = append(s.series[name], "_")
			}
			s.series[name] = append(s.series[name], strings.TrimSpace(line[at:]))
		}
	}
	s.count++
}

// haveFired has promtool evaluate the shipped rules, and checks which alerts fired at any time.
func (s *scrapes) haveFired(t *testing.T, want ...string) {
	t.Helper()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		testenv.Lacks(t, "promtool is not installed (Debian: prometheus)")
	}
	rules, err := filepath.Abs("../../../../deploy/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text := fmt.Appendf(nil, "rule_files: [%q]\nevaluation_interval: 5m\ntests:\n- interval: 5m\n  input_series:\n", rules)
	for name, values := range s.series {
		text = fmt.Appendf(text, "  - {series: %q, values: %q}\n", name, strings.Join(values, " "))
	}
	text = fmt.Appendf(text, "  promql_expr_test:\n  - eval_time: %dm\n    expr: %q\n    exp_samples:\n", 5*(s.count-1),
		`max by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))`)
	for _, alert := range want {
		text = fmt.Appendf(text, "    - {labels: '{alertname=%q}', value: 1}\n", alert)
	}
	file := filepath.Join(t.TempDir(), "cases.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool, "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("want the alerts %q: %v\n%s", want, err, out)
	}
}

func TestUpstreamDownFiresWhenARegistryHangsUnderCachedPulls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, c := range map[string]struct {
		hangsFor time.Duration
		want     []string
	}{
		"an hour":      {time.Hour, []string{"TidepoolUpstreamDown"}},
		"five minutes": {5 * time.Minute, nil},
	} {
		samples := scrapes{series: map[string][]string{}}
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			img := o.PutImage(repo, "1", origintest.Spec{})
			w := inBubble(t, o, plan{file: "tags: [{match: '**', fresh: 1m}]"})
			w.pulls("1", img)
			samples.take(w)
			hang := o.When().Hang()
			for passed := time.Minute; passed <= time.Hour; passed += time.Minute {
				time.Sleep(time.Minute)
				w.pulls("1", img)
				if passed%scrapeInterval == 0 {
					samples.take(w)
				}
				if passed == c.hangsFor {
					hang.End()
				}
			}
		})
		samples.haveFired(t, c.want...)
	}
}

func TestShortLivedCredentialsAreReportedInTheirLastQuarter(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, c := range map[string]struct {
		lifetime, left time.Duration
		isReported     bool
	}{
		"7 of 24 hours left": {day, 7 * time.Hour, false},
		"5 of 24 hours left": {day, 5 * time.Hour, true},
		"15 of 90 days left": {90 * day, 15 * day, false},
		"13 of 90 days left": {90 * day, 13 * day, true},
	} {
		samples := scrapes{series: map[string][]string{}}
		bubble(t, name, func(t *testing.T) {
			until := time.Now().Add(c.left)
			w := inBubble(t, origintest.New(), plan{file: credentialsValid(t, until.Add(-c.lifetime), until)})
			status := docOf[health.Status](t, w, "/api/v1/status")
			samples.take(w)
			switch {
			case !c.isReported && len(status.Problems) > 0:
				t.Errorf("want no problems, got %+v", status.Problems)
			case c.isReported && (status.Logins == nil || len(status.Logins.Ending) != 5):
				t.Errorf("want three certificates, a token and a password to expire soon, got %+v", status.Logins)
			}
		})
		if c.isReported {
			samples.haveFired(t, "TidepoolLoginEnds")
		} else {
			samples.haveFired(t)
		}
	}
}

// credentialsValid returns a configuration whose certificates, token and upstream password all have the same period of validity.
func credentialsValid(t *testing.T, from, until time.Time) string {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotBefore: from, NotAfter: until, DNSNames: []string{"registry.test"}, IsCA: true, BasicConstraintsValid: true}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	tokens, _, tokenErr := accounts.AddToken(nil, accounts.Token{Name: "ci", Created: from, Expires: until})
	password, jwtErr := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{"iat": from.Unix(), "exp": until.Unix()}).SignedString(private)
	if err := errors.Join(certErr, keyErr, tokenErr, jwtErr); err != nil {
		t.Fatal(err)
	}
	cert := write(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})))
	key := write(t, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})))
	return fmt.Sprintf(`access: {tls_cert: %[1]s, tls_key: %[2]s, client_ca: %[1]s, tokens: %[3]s}
upstreams: {corp.test: {cert_file: %[1]s, key_file: %[2]s, credentials: [{username: acme, password_file: %[4]s}]}}
`, cert, key, write(t, string(tokens)), write(t, password))
}
