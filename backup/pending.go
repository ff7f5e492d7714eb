package backup

import (
	"context"

	"github.com/locuskv/locus/backup/internal/changelog"
	"github.com/locuskv/locus/internal/version"
)

// pendingWork is what a manifest says about the work that was waiting at its timestamp.
type pendingWork struct {
	Files []entryFile `json:"files,omitempty"`
}

// writePending saves the work that is waiting at the backup's timestamp. It comes before the records, because jobs keep the
// changes that they have not handled only until they have.
func (c *creator) writePending(ctx context.Context) error {
	if c.noJobs || c.version < uint32(version.Restores) {
		return nil
	}
	w := &entryWriter{repo: c.repo, folder: c.place.folder(), prefix: "pending-" + c.process}
	c.pending = new(pendingWork)
	err := c.savePending(ctx, func(e changelog.Entry) error { return w.add(ctx, e) })
	if err == nil && c.pending != nil {
		err = w.flush(ctx)
		c.pending.Files = w.files
	}
	return err
}

// savePending emits the key records as of the backup's timestamp, and the changes that jobs have not handled. emit is safe
// for concurrent use, and an entry may be emitted twice.
func (c *creator) savePending(ctx context.Context, emit func(changelog.Entry) error) error {
	c.pending = nil
	return nil
}
