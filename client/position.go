package client

import (
	"cmp"
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// BackupPosition says how far a continuous backup has come.
type BackupPosition struct {
	// Name identifies the backup among those of its user. It has up to 256 bytes, and operators see it.
	Name       string
	From       Timestamp // the backup has yet to read the changes above this timestamp
	Restorable Timestamp // the newest moment that can be restored; 0: none
}

// AdvanceBackup records the position of a continuous backup, as package backup does after each segment. The cluster
// keeps the changes above p.From, as far as it still has them, within the nodes' budget for unread changes. The
// timestamps of a position never fall, so several processes can share it. A hold other than 0 also limits the time, to at
// most 24 h, and calls prolong it until p.From is 24 h old. Before cluster version 22, 0 stands for 24 h.
//
// The position stays in Status.Backups after its hold has ended, until DB.EndActivities removes it. It needs cluster
// version 15.
func (db *DB) AdvanceBackup(ctx context.Context, p BackupPosition, hold time.Duration) error {
	_, err := callNew(ctx, db, "continuous backups", rpc(service.AdvanceBackup, &locuspb.AdvanceBackupRequest{
		Name: api.Text(p.Name), Timestamp: uint64(p.From), Restorable: uint64(p.Restorable),
		DurationMs: cmp.Or(hold, 24*time.Hour).Milliseconds(), Lasting: hold == 0,
	}))
	return public(err, nil)
}

// BackupStatus is the state of a continuous backup. With permissions, only its owner and administrators get its Name.
type BackupStatus struct {
	BackupPosition
	ID     string        // for DB.EndActivities
	Age    time.Duration // of Restorable or, if that is 0, of the position
	Lapsed bool          // the hold has ended, so the cluster keeps no changes for the backup
}

func backupStatus(m *locuspb.BackupStatus) BackupStatus {
	p := BackupPosition{Name: m.Name, From: Timestamp(m.Timestamp), Restorable: Timestamp(m.Restorable)}
	return BackupStatus{BackupPosition: p, ID: m.Id, Age: time.Duration(m.AgeMs) * time.Millisecond, Lapsed: m.Lapsed}
}
