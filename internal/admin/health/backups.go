package health

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/locuskv/locus/client"
)

// backupBehindAfter is the age from which a continuous backup gets a warning, and the alert LocusBackupBehind fires.
const backupBehindAfter = 10 * time.Minute

// BackupIsBehind reports whether Warnings has a warning for a continuous backup.
func BackupIsBehind(b client.BackupStatus) bool { return b.Lapsed || b.Age > backupBehindAfter }

// Backup says in one line how far a continuous backup has come.
func Backup(b client.BackupStatus) string {
	name, age := strconv.Quote(cmp.Or(b.Name, b.ID)), b.Age.Round(time.Second)
	if b.Restorable == 0 {
		return fmt.Sprintf("%s began %s ago, and nothing is restorable yet", name, age)
	}
	return fmt.Sprintf("%s is restorable up to %s ago (%s)", name, age, b.Restorable.Time().UTC().Format(time.RFC3339))
}

// backups warns of the continuous backups that are behind.
func backups(s client.Status) (lines []string) {
	for _, b := range s.Backups {
		if !BackupIsBehind(b) {
			continue
		}
		kept := "the nodes keep what was overwritten since " + b.From.Time().UTC().Format(time.RFC3339) + " for it"
		if b.Lapsed {
			kept = "its hold has ended, so it may have a gap"
		}
		lines = append(lines, Backup(b)+"; "+kept,
			`check that "locus backup follow" runs; if this backup is not wanted, run "locus activity end `+b.ID+`"`)
	}
	return lines
}
