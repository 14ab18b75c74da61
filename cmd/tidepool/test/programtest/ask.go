package programtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// client keeps no connection open, and uses no proxy.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}

// Answers reports whether a server answers a GET of url, with whatever status.
func Answers(url string) bool {
	res, err := client.Get(url)
	return err == nil && res.Body.Close() == nil
}

// get returns a page of the admin listener at an address.
func get(admin, path string) ([]byte, error) {
	res, err := client.Get("http://" + admin + path)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", path, res.Status)
	}
	return io.ReadAll(res.Body)
}

// Ready reports whether the tidepool with this admin listener is ready.
func Ready(admin string) bool {
	_, err := get(admin, "/readyz")
	return err == nil
}

// Member is a member of a cluster, as another one sees it.
type Member struct {
	Name, Address, State string
	Weight               int
}

// ReadyMembers returns the members that the tidepool with this admin listener takes for ready; none if it does not answer.
func ReadyMembers(admin string) []Member {
	var ring struct{ Members []Member }
	if text, err := get(admin, "/api/v1/ring"); err != nil || json.Unmarshal(text, &ring) != nil {
		return nil
	}
	return slices.DeleteFunc(ring.Members, func(m Member) bool { return m.State != "ready" })
}

// Metrics returns the metrics of the tidepool with this admin listener. A key is a name and its labels, as they are written.
func Metrics(admin string) (map[string]float64, error) {
	text, err := get(admin, "/metrics")
	all := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		i := strings.LastIndexByte(line, ' ')
		if value, err := strconv.ParseFloat(strings.TrimSpace(line[i+1:]), 64); err == nil && i > 0 && line[0] != '#' {
			all[line[:i]] = value
		}
	}
	return all, err
}
