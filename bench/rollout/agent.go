package main

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
)

// An agent is this program again, in the network namespace of one member. It starts the member and is its client, because
// nobody else is on the member's side of the link. It reads orders from its standard input and answers each one.
const agentMode = "agent"

// order is what an agent is told to do.
type order struct {
	Do   string   `json:"do"`             // "link", "start", "pull", "members", "sent", "file", "kill"
	Args []string `json:"args,omitempty"` // of the program to start
	Env  []string `json:"env,omitempty"`
	Log  string   `json:"log,omitempty"`  // its log, or the file to wait for
	Addr string   `json:"addr,omitempty"` // this end of the link
	Rate int64    `json:"rate,omitempty"` // bits per second
	URL  string   `json:"url,omitempty"`
	Hash string   `json:"hash,omitempty"`
}

// reply is an agent's answer.
type reply struct {
	Error string  `json:"error,omitempty"`
	Value float64 `json:"value"`
}

func agent() error {
	var program *programtest.Process
	kill := func() {
		if program != nil {
			program.Kill()
		}
	}
	defer kill()
	in, out := json.NewDecoder(bufio.NewReader(os.Stdin)), json.NewEncoder(os.Stdout)
	for {
		var o order
		if err := in.Decode(&o); err != nil {
			return nil // the bench has ended
		}
		var r reply
		var err error
		switch o.Do {
		case "link":
			err = link("eth0", o.Addr, o.Rate)
		case "start":
			kill()
			cmd := exec.Command(o.Args[0], o.Args[1:]...)
			cmd.Env = o.Env
			if program, err = programtest.Start(cmd, o.Log); err == nil {
				r.Value = float64(cmd.Process.Pid)
			}
		case "pull":
			r.Value, err = pull(o.URL, o.Hash)
		case "members":
			r.Value = float64(len(programtest.ReadyMembers(adminAddr)))
		case "sent":
			r.Value, err = metric(`tidepool_cluster_peer_bytes_total{direction="sent"}`)
		case "file":
			r.Value, err = await(o.Log)
		case "kill":
			kill()
		}
		if err != nil {
			r.Error = err.Error()
		}
		if err := out.Encode(r); err != nil {
			return err
		}
	}
}

// link arranges this namespace: an address, and a link of a limited rate.
func link(name, addr string, rate int64) error {
	return errors.Join(command("ip", "link", "set", "lo", "up"), command("ip", "addr", "add", addr, "dev", name),
		command("ip", "link", "set", name, "mtu", packetSize, "up"), limit(name, rate, hostQueue))
}

// The queues at the two ends of a link, in bytes. A host has that of Linux, a thousand packets. With a shorter one it would drop its
// own packets, and the result would show how TCP recovers from that.
const (
	hostQueue   = 1000 * 1514
	switchQueue = 256 << 10 // of a port of a small switch
)

// limit limits what is sent by a device.
func limit(device string, rate int64, queue int) error {
	return command("tc", "qdisc", "replace", "dev", device, "root", "tbf",
		"rate", strconv.FormatInt(rate, 10)+"bit", "burst", "64kb", "limit", strconv.Itoa(queue))
}

func command(name string, args ...string) error {
	if said, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(said)))
	}
	return nil
}

// pull reads a blob as a client does. It returns the seconds that this took.
func pull(url, hash string) (float64, error) {
	began := time.Now()
	res, err := http.Get(url)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		said, _ := io.ReadAll(io.LimitReader(res.Body, 300))
		return 0, fmt.Errorf("%s: %s", res.Status, said)
	}
	h := sha256.New()
	if n, err := io.Copy(h, res.Body); err != nil {
		return 0, fmt.Errorf("after %d bytes: %w", n, err)
	}
	if got := "sha256:" + hex.EncodeToString(h.Sum(nil)); got != hash {
		return 0, fmt.Errorf("the digest is %s", got)
	}
	return time.Since(began).Seconds(), nil
}

// await waits for a file. It returns the seconds that this took.
func await(file string) (float64, error) {
	for began := time.Now(); time.Since(began) < 10*time.Minute; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(file); err == nil {
			return time.Since(began).Seconds(), nil
		}
	}
	return 0, fmt.Errorf("no file %s after ten minutes", file)
}

func metric(name string) (float64, error) {
	all, err := programtest.Metrics(adminAddr)
	value, ok := all[name]
	if err == nil && !ok {
		err = fmt.Errorf("no metric %s", name)
	}
	return value, err
}
