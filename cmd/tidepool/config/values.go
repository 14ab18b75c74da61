package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// Size is a number of bytes, written as 512MiB (2^20) or 512MB (10^6). G alone is 10^9.
type Size int64

// leastBare is the smallest size without a unit. A smaller number was meant in another unit.
const leastBare = 1e6

// thousands matches a number whose commas separate thousands.
var thousands = regexp.MustCompile(`^\d{1,3}(,\d{3}){2,}\D*$`)

// UnmarshalText reads a size.
func (s *Size) UnmarshalText(b []byte) error {
	text := withoutSpaces(b)
	if strings.Contains(text, ",") && !thousands.MatchString(text) {
		return commaError(string(b), text)
	}
	n, err := humanize.ParseBytes(text)
	if err != nil || n > math.MaxInt64 {
		return fmt.Errorf("%q is not a size: write 200GiB, 512MiB or a number of bytes", b)
	}
	if strings.Trim(text, "0123456789") == "" && n > 0 && n < leastBare {
		return fmt.Errorf("%q: %s bytes are too few: name the unit, as in %[2]sMB or %[2]sGB", b, text)
	}
	*s = Size(n)
	return nil
}

// threeDigits matches a number whose comma may part thousands.
var threeDigits = regexp.MustCompile(`^\d{1,3},\d{3}\D*$`)

// commaError returns the error for a size with a comma, with what it can mean.
func commaError(typed, text string) error {
	before, after, _ := strings.Cut(text, ",")
	switch {
	case strings.Contains(after, ","):
		return fmt.Errorf("%q is not a size: write it without commas", typed)
	case threeDigits.MatchString(text):
		return fmt.Errorf("%q has a comma, which could be a thousands separator or a decimal point: write %s%s or %[2]s.%[3]s", typed, before, after)
	}
	return fmt.Errorf("%q has a comma: write %s.%s", typed, before, after)
}

// withoutSpaces removes spaces: 80 %, 1 h.
func withoutSpaces(b []byte) string { return strings.Join(strings.Fields(string(b)), "") }

// String is exact, in the largest unit that divides s.
func (s Size) String() string {
	for _, u := range units {
		if s != 0 && s%u.size == 0 {
			return strconv.FormatInt(int64(s/u.size), 10) + u.name
		}
	}
	text := strconv.FormatInt(int64(s), 10)
	if s > 0 && s < leastBare {
		text += "B" // without a unit it could not be read again
	}
	return text
}

var units = [...]struct {
	size Size
	name string
}{
	{1 << 50, "PiB"}, {1e15, "PB"}, {1 << 40, "TiB"}, {1e12, "TB"}, {1 << 30, "GiB"}, {1e9, "GB"},
	{1 << 20, "MiB"}, {1e6, "MB"}, {1 << 10, "KiB"}, {1e3, "KB"},
}

// Budget is a Size, a share of the file system (80%), or a share of what is free on it (50% of free), which may have a
// limit: 50% of free, at most 40GiB.
type Budget struct {
	Bytes   Size // the most, where Percent is not 0; 0: there is none
	Percent int
	OfFree  bool
}

// maxPercent leaves space for other programs, because a full file system makes them fail.
const maxPercent = 95

const ofFree, atMost = "of free", ", at most "

// UnmarshalText reads a size or a percentage from 1 to 95.
func (b *Budget) UnmarshalText(text []byte) error {
	share, of, ok := strings.Cut(string(text), "%")
	if !ok {
		*b = Budget{}
		return b.Bytes.UnmarshalText(text)
	}
	n, err := strconv.Atoi(strings.TrimSpace(share))
	of, most, capped := strings.Cut(of, atMost)
	free := strings.TrimSpace(of) == ofFree
	if err != nil || n < 1 || n > maxPercent || of != "" && !free || capped && !free {
		return fmt.Errorf("%q is not a share of a file system: write 1%% to %d%% (the rest stays free), or 50%% %s", text, maxPercent, ofFree)
	}
	*b = Budget{Percent: n, OfFree: free}
	if capped {
		return b.Bytes.UnmarshalText([]byte(strings.TrimSpace(most)))
	}
	return nil
}

// Of returns the budget in bytes on a file system of a size. OfFree does so for a number of free bytes.
func (b Budget) Of(total int64) int64 {
	if b.Percent == 0 {
		return int64(b.Bytes)
	}
	share := total / 100 * int64(b.Percent)
	if b.Bytes > 0 {
		return min(share, int64(b.Bytes))
	}
	return share
}

func (b Budget) String() string {
	if b.Percent == 0 {
		return b.Bytes.String()
	}
	text := strconv.Itoa(b.Percent) + "%"
	if b.OfFree {
		text += " " + ofFree
	}
	if b.Bytes > 0 {
		text += atMost + b.Bytes.String()
	}
	return text
}

// Rate is a number of bytes per second, written as 8MiB/s, or off.
type Rate Size

// bits matches a rate as networks are sold: 100Mbit/s, 100Mbps.
var bits = regexp.MustCompile(`^([\d.]+)([kKmMgG]?)(?:[bB]its?/s|bps)$`)

// bitsOrBytes matches a rate that may mean bits or bytes.
var bitsOrBytes = regexp.MustCompile(`^([\d.]+)([kKmMgGtT]?)b/s$`)

// UnmarshalText reads a size with /s after it, a number of bits a second, or off.
func (r *Rate) UnmarshalText(b []byte) error {
	text := withoutSpaces(b)
	if strings.EqualFold(text, "off") {
		*r = 0
		return nil
	}
	if m := bitsOrBytes.FindStringSubmatch(text); m != nil {
		n, unit := m[1], strings.ToUpper(m[2])
		return fmt.Errorf("%q may mean bits or bytes: write %s%sbit/s or %[2]s%[3]sB/s", b, n, unit)
	}
	if m := bits.FindStringSubmatch(text); m != nil {
		var eight Size
		if err := eight.UnmarshalText([]byte(m[1] + m[2] + "B")); err == nil {
			*r = Rate(eight / 8)
			return nil
		}
	}
	size, ok := strings.CutSuffix(text, "/s")
	if !ok || (*Size)(r).UnmarshalText([]byte(size)) != nil {
		return fmt.Errorf("%q is not a rate: write 8MiB/s, 100Mbit/s, or off", b)
	}
	return nil
}

func (r Rate) String() string {
	if r == 0 {
		return "off"
	}
	return Size(r).String() + "/s"
}

// Duration is a time as Go writes it, also with days and weeks: 90s, 1h30m, 30d, 2w; or forever.
type Duration time.Duration

// Forever is longer than any process runs.
const Forever = Duration(math.MaxInt64)

// days allows four digits each, which cannot overflow a time.Duration.
var days = regexp.MustCompile(`^(?:(\d{1,4})w)?(?:(\d{1,4})d)?(.*)$`)

// UnmarshalText reads a duration that is not negative.
func (d *Duration) UnmarshalText(b []byte) error {
	text := withoutSpaces(b)
	if strings.EqualFold(text, "forever") {
		*d = Forever
		return nil
	}
	bad := fmt.Errorf("%q is not a duration: write 90s, 5m, 1h30m, 30d, 2w or forever", b)
	parts := days.FindStringSubmatch(text)
	if text == "" || parts == nil {
		return bad
	}
	weeks, _ := strconv.Atoi("0" + parts[1])
	n, _ := strconv.Atoi("0" + parts[2])
	sum := time.Duration(weeks*7+n) * 24 * time.Hour
	if parts[3] != "" {
		rest, err := time.ParseDuration(parts[3])
		if err != nil || rest < 0 {
			return bad
		}
		sum += rest
	}
	if sum < 0 {
		return bad
	}
	*d = Duration(sum)
	return nil
}

// Clock is a time of the day in minutes, written as 22:00.
type Clock int

const endOfDay Clock = 24 * 60

// UnmarshalText reads hours and minutes.
func (c *Clock) UnmarshalText(b []byte) error {
	if string(b) == "24:00" {
		*c = endOfDay
		return nil
	}
	t, err := time.Parse("15:04", string(b))
	if err != nil {
		return fmt.Errorf("%q is not a time of day: write 22:00", b)
	}
	*c = Clock(t.Hour()*60 + t.Minute())
	return nil
}

func (c Clock) String() string { return fmt.Sprintf("%02d:%02d", c/60, c%60) }

// Freshness is a Duration that may be never. Zero means that it is not set.
type Freshness time.Duration

const never Freshness = -1

// UnmarshalText reads a Duration, or never.
func (f *Freshness) UnmarshalText(text []byte) error {
	var d Duration
	if !strings.EqualFold(string(text), "never") {
		if err := d.UnmarshalText(text); err != nil {
			return err
		}
	}
	*f = cmp.Or(Freshness(d), never)
	return nil
}

func (f Freshness) String() string {
	if f == never {
		return "never"
	}
	return Duration(f).String()
}

// Bound is a Duration that is forever by default.
type Bound time.Duration

// UnmarshalText reads a Duration.
func (b *Bound) UnmarshalText(text []byte) error {
	var d Duration
	if err := d.UnmarshalText(text); err != nil {
		return err
	}
	*b = Bound(max(d, 1)) // no time at all is not the same as nothing said
	return nil
}

func (b Bound) String() string {
	if b == 1 {
		return "0s"
	}
	return Duration(b.time()).String()
}

func (b Bound) time() time.Duration {
	if b == 0 {
		return time.Duration(Forever)
	}
	return time.Duration(b)
}

func (d Duration) String() string {
	const day = Duration(24 * time.Hour)
	switch {
	case d == Forever:
		return "forever"
	case d >= day && d%day == 0:
		return strconv.Itoa(int(d/day)) + "d"
	}
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Address is a listener's address: host:port, :port for every address, or off.
type Address string

// Off is the Address of a disabled listener.
const Off Address = "off"

// UnmarshalText reads a host and a port.
func (a *Address) UnmarshalText(b []byte) error {
	if strings.EqualFold(string(b), string(Off)) {
		*a = Off
		return nil
	}
	host, port, err := net.SplitHostPort(string(b))
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil || strings.ContainsAny(host, "/ ") {
		return fmt.Errorf("%q is not an address: write 127.0.0.1:5000, [::1]:5000, or :5000 for every address", b)
	}
	*a = Address(b)
	return nil
}

// Public reports whether other machines can reach a.
func (a Address) Public() bool {
	host, _, err := net.SplitHostPort(string(a))
	return err == nil && !loopback(host)
}

// Endpoint is the base URL of a registry.
type Endpoint url.URL

// UnmarshalText reads an http or https URL without a login.
func (e *Endpoint) UnmarshalText(b []byte) error {
	u, err := url.Parse(string(b))
	switch {
	case err != nil: // not shown: it may hold a password
		return errors.New("this is not a URL: write https://host")
	case u.User != nil:
		return fmt.Errorf("%q contains a username or password: put those under credentials", u.Redacted())
	case (u.Scheme != "https" && u.Scheme != "http") || u.Hostname() == "":
		return fmt.Errorf("%q is not the URL of a registry: write https://host, or http://host if it has no TLS", b)
	case u.RawQuery != "" || u.Fragment != "":
		return fmt.Errorf("%q is not the URL of a registry: that has no query and no fragment", b)
	}
	if p := u.Port(); p != "" {
		if _, err := strconv.ParseUint(p, 10, 16); err != nil {
			return fmt.Errorf("%q has no such port", b)
		}
	}
	u.Path = strings.TrimSuffix(u.Path, "/")
	*e = Endpoint(*u)
	return nil
}

func (e Endpoint) String() string { return (*url.URL)(&e).String() }

// exposed reports whether requests to e are sent unencrypted over a network.
func (e Endpoint) exposed() bool { return e.Scheme == "http" && !loopback(e.hostname()) }

// hostname returns the host of e in lower case, without its port.
func (e Endpoint) hostname() string { return strings.ToLower((*url.URL)(&e).Hostname()) }

func loopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// MarshalText writes a value as String does.
func (s Size) MarshalText() ([]byte, error)      { return []byte(s.String()), nil }
func (b Budget) MarshalText() ([]byte, error)    { return []byte(b.String()), nil }
func (r Rate) MarshalText() ([]byte, error)      { return []byte(r.String()), nil }
func (c Clock) MarshalText() ([]byte, error)     { return []byte(c.String()), nil }
func (f Freshness) MarshalText() ([]byte, error) { return []byte(f.String()), nil }
func (b Bound) MarshalText() ([]byte, error)     { return []byte(b.String()), nil }
func (d Duration) MarshalText() ([]byte, error)  { return []byte(d.String()), nil }
func (e Endpoint) MarshalText() ([]byte, error)  { return []byte(e.String()), nil }
func (t Term) MarshalText() ([]byte, error)      { return []byte(t.String()), nil }
func (s Share) MarshalText() ([]byte, error)     { return []byte(s.String()), nil }
func (p Pace) MarshalText() ([]byte, error)      { return []byte(p.String()), nil }
