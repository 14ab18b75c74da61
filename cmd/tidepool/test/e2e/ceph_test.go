package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// cephConfiguration is that of a Ceph with one monitor and one disk in memory, on loopback. Its arguments are the directory, the ID,
// and the addresses of the monitor and the gateway.
const cephConfiguration = `[global]
fsid = %[2]s
mon host = v2:%[3]s
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = %[1]s
crash dir = %[1]s
admin socket =
log file =
mon cluster log file = %[1]s/cluster.log
mon data = %[1]s/mon
mon data avail crit = 0
mgr data = %[1]s
mgr initial modules =
osd data = %[1]s/osd
osd objectstore = memstore
memstore device bytes = 2147483648
osd crush chooseleaf type = 0
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd pool default pg autoscale mode = off
rgw data = %[1]s
rgw frontends = beast endpoint=%[4]s
rgw thread pool size = 16
`

// newCeph starts Ceph with its S3 gateway.
func newCeph(t *testing.T) *storage {
	t.Helper()
	testenv.NeedsLong(t)
	needs(t, "monmaptool", "ceph-mon", "ceph-mgr", "ceph-osd", "ceph", "radosgw", "radosgw-admin")
	const id = "5f0e1c52-7c1a-4b6e-9d3a-0a1b2c3d4e5f"
	s, monitor := &storage{t: t, dir: t.TempDir(), addr: address(t)}, address(t)
	conf := mustWrite(t, filepath.Join(s.dir, "ceph.conf"), fmt.Sprintf(cephConfiguration, s.dir, id, monitor, s.addr))
	monitors := filepath.Join(s.dir, "monitors")
	must(t, os.Mkdir(filepath.Join(s.dir, "osd"), 0o755))
	daemon := func(name string, args ...string) *process {
		p := start(t, nil, name, append([]string{"-c", conf, "-f"}, args...)...)
		t.Cleanup(p.Kill) // an orderly stop waits for the others
		return p
	}
	run(t, nil, "monmaptool", "-c", conf, "--create", "--fsid", id, "--addv", "a", "[v2:"+monitor+"]", monitors)
	run(t, nil, "ceph-mon", "-c", conf, "--mkfs", "-i", "a", "--monmap", monitors)
	daemon("ceph-mon", "-i", "a", "--public-addr", "v2:"+monitor).await(t, "Ceph's monitor listens", func() bool { return reachable(monitor) })
	run(t, nil, "ceph", "-c", conf, "osd", "new", id)
	run(t, nil, "ceph-osd", "-c", conf, "--mkfs", "-i", "0", "--osd-uuid", id)
	daemon("ceph-osd", "-i", "0")
	daemon("ceph-mgr", "-i", "a")
	s.process = daemon("radosgw")
	s.await(t, "Ceph's gateway answers", func() bool { return answers("http://" + s.addr) })
	run(t, nil, "radosgw-admin", "-c", conf, "user", "create", "--uid", "tidepool", "--display-name", "tidepool", "--access-key", "tidepool",
		"--secret", storageSecret)
	client, err := minio.New(s.addr, &minio.Options{Creds: credentials.NewStaticV4("tidepool", storageSecret, ""), Region: "us-east-1"})
	must(t, err)
	must(t, client.MakeBucket(t.Context(), "images", minio.MakeBucketOptions{}))
	s.configure()
	return s
}

// TestBucketAtCeph uses the storage that most sites have which keep their objects themselves.
func TestBucketAtCeph(t *testing.T) {
	s := newCeph(t)
	t.Run("conformance", func(t *testing.T) {
		conformPush(t, conformanceProgram(t), serve(t, "--hosted", hosted, "--default-upstream", hosted, "--config", s.conf).addr)
	})
	t.Run("conditional pushes", func(t *testing.T) { countInTag(t, s) })
}
