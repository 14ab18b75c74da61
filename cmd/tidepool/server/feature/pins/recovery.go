package pins

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// recoveredFile, in the data directory, names the place in the bucket whose pins and rollbacks this disk has seen carried out.
const recoveredFile = "pins-recovered"

// ringQuiet is how long the members must stay the same, so that the first one to start does not take the pins of all.
const ringQuiet = 2 * time.Second

var (
	whileUnread  = retry.Backoff{First: time.Second, Longest: time.Second}
	whileMissing = retry.Backoff{First: time.Second, Longest: 5 * time.Minute}
)

// startRecovery carries out the records in the bucket, if this disk is new to it.
func (k *keeper) startRecovery() {
	place := k.Config.Bucket.URL.String() + " " + k.Lists.Instance() + "\n"
	if k.Bucket == nil || string(k.ReadState(recoveredFile)) == place {
		return
	}
	k.isRecovering.Store(true)
	k.Lists.Go(func(ctx context.Context) {
		k.recover(ctx)
		if ctx.Err() != nil {
			return
		}
		k.problem.Store(nil)
		k.isRecovering.Store(false)
		_ = system.ReplaceFile(filepath.Join(k.Config.Data, recoveredFile), []byte(place), 0o600, nil) // otherwise the next start checks again
	})
}

// recover returns when some member has each recorded pin and rollback, or ctx ends.
func (k *keeper) recover(ctx context.Context) {
	k.Lists.AwaitBucket()
	for range whileUnread.Tries(ctx) {
		if !k.records.IsUnread() {
			break
		}
	}
	if k.records.Len() == 0 {
		k.mentionOthers(ctx)
	}
	if len(k.records.Values()) == 0 {
		return
	}
	k.problem.Store(new(errors.New("their images are being fetched")))
	k.awaitRing(ctx)
	for range whileMissing.Tries(ctx) {
		err := k.applyMissing(ctx)
		if err == nil {
			return
		}
		k.problem.Store(&err)
	}
}

// mentionOthers helps an operator whose new server has another name than the one that it replaces.
func (k *keeper) mentionOthers(ctx context.Context) {
	folder := shared.KindOf(feature.PinsList).Folder()
	if texts, _ := k.Bucket.Texts(folder).Read(ctx); len(texts) > 0 && k.records.Len() == 0 {
		k.Log.Warn("the bucket has pins or rollbacks only of other instances: if this server replaces one, set bucket.instance to its name",
			zap.String("instance", k.Lists.Instance()), zap.String("folder", folder))
	}
}

func (k *keeper) awaitRing(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for k.Cluster != nil {
		select {
		case <-k.Cluster.Changed():
		case <-time.After(ringQuiet):
			return
		case <-ctx.Done():
			return
		}
	}
}

func (k *keeper) applyMissing(ctx context.Context) error {
	missing, err := k.Offer(ctx, k.records.All())
	for _, x := range missing {
		if failure := k.Apply(ctx, x, nil); failure != nil {
			cause := feature.Confidential(fmt.Errorf("%s: %w", x.Value.Name(), failure))
			err = fmt.Errorf("%w; restore a backup, or give it up with tidepool unpin or tidepool tag --release", cause)
			k.Log.Warn("cannot recover a pin or a rollback yet", zap.String("error", feature.Disclose(err)))
		}
	}
	return err
}
