package transfer

import (
	"testing"
)

func TestCapacityOfDisks(t *testing.T) {
	for _, c := range []struct {
		disks    []int64
		replicas int
		want     int64
	}{
		{[]int64{100}, 2, 100},
		{[]int64{100, 40}, 2, 40},
		{[]int64{100, 100, 100}, 2, 150},
		{[]int64{10, 1000, 20}, 2, 30},
		{[]int64{-5, 60, 50}, 1, 110},
	} {
		if got := capacity(c.disks, c.replicas); got != c.want {
			t.Errorf("%d replicas on %v: want %d, got %d", c.replicas, c.disks, c.want, got)
		}
	}
}
