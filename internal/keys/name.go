package keys

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// MaxNameLen is the greatest length of a keyspace's name, in bytes.
const MaxNameLen = 64

// Names that begin with these are for restores, and backups leave such keyspaces out.
const (
	// RestoringPrefix is for keyspaces that a restore is filling. They may lack records, so they can only become
	// RestoredName.
	RestoringPrefix = "restoring-"
	// RestoredPrefix is for keyspaces that have all their records. Only they can be given any other name.
	RestoredPrefix = "restored-"
)

// RestoredName is the name that a keyspace gets when the restore that fills it has written and checked all records.
func RestoredName(restoring string) string {
	return RestoredPrefix + strings.TrimPrefix(restoring, RestoringPrefix)
}

// ForRestores says whether a name is one of those for restores.
func ForRestores(name string) bool {
	return strings.HasPrefix(name, RestoringPrefix) || strings.HasPrefix(name, RestoredPrefix)
}

// IndexSuffix ends the name of the keyspace with the indexes of a table. The name of the one with the records precedes it.
const IndexSuffix = "-indexes"

// Partner returns the name of the other keyspace of a table.
func Partner(name string) string {
	if records, ok := strings.CutSuffix(name, IndexSuffix); ok {
		return records
	}
	return name + IndexSuffix
}

// CheckName returns the reason why a keyspace can't have a name, or nil; *LimitError if the name is too long.
func CheckName(name string) error {
	if name == "" {
		return errors.New("a keyspace needs a name")
	}
	if err := checkLen("length of a keyspace's name", len(name), MaxNameLen); err != nil {
		return err
	}
	if !plainName(name) {
		return fmt.Errorf("keyspace name %q has a character other than letters, digits, '-', '_' and '.'", name)
	}
	return nil
}

func letterOrDigit(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
}

// maxZoneLen bounds the name of a zone or a region, in bytes.
const maxZoneLen = 64

// CheckZone returns an error unless a zone's name has 1 to 64 letters, digits, '-', '_' and '.'. Letter case counts.
func CheckZone(name string) error { return checkLabel("zone", name) }

// CheckRegion is CheckZone for the name of a region.
func CheckRegion(name string) error { return checkLabel("region", name) }

func checkLabel(level, name string) error {
	if name == "" {
		return fmt.Errorf("the name of a %s is empty", level)
	}
	if err := checkLen("length of a "+level+"'s name", len(name), maxZoneLen); err != nil {
		return err
	}
	if !plainName(name) {
		return fmt.Errorf("%s %q has a character other than letters, digits, '-', '_' and '.'", level, name)
	}
	return nil
}

func plainName(name string) bool {
	return !slices.ContainsFunc([]byte(name), func(c byte) bool { return !letterOrDigit(c) && c != '-' && c != '_' && c != '.' })
}

// MaxRenames is the most keyspaces that can be renamed in one step. It keeps that write within the limit of a command.
const MaxRenames = 1000

// MaxFormerIDs is the number of restores through which the tickets of a keyspace's tasks stay valid.
const MaxFormerIDs = 4
