package engine

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

// Badger maps each table and each memtable log, and Linux bounds the mappings of a process by vm.max_map_count. At that
// limit Badger drops the error of a compaction's table, and Go's runtime crashes with "out of memory" when it next needs
// a mapping. So the engine checks before it opens, flushes or compacts, and stops while it can still give the reason.

// spareMappings is how many mappings must remain for the tables that are being written, and for the rest of the process.
const spareMappings = 256

// checkMappings returns an error unless the process can have n more mappings. It creates and removes them, because the
// cost of counting the existing ones in /proc grows with their number.
func checkMappings(n int) error {
	page := os.Getpagesize()
	space, err := syscall.Mmap(-1, 0, n*page, syscall.PROT_NONE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err == nil {
		// Neighbouring pages with different protections are separate mappings.
		for i := 1; i < n && err == nil; i += 2 {
			err = syscall.Mprotect(space[i*page:(i+1)*page], syscall.PROT_READ)
		}
		_ = syscall.Munmap(space) // a failure loses only address space
	}
	if errors.Is(err, syscall.ENOMEM) {
		return fmt.Errorf("%d more memory mappings are needed: %w", n, err)
	}
	return nil
}

// checkMappingsToOpen returns an error unless the process can map all tables of a directory. It leaves twice the usual
// margin, because Badger may begin a compaction while it opens.
func checkMappingsToOpen(dir string) error {
	files, err := tableFiles(dir)
	if err != nil {
		return err
	}
	return checkMappings(len(files) + 2*spareMappings)
}

// requireMappings stops the engine and returns false if too few mappings remain for a new table.
func (l *badgerLogger) requireMappings() bool {
	err := checkMappings(spareMappings)
	if err != nil {
		l.fail(&BackgroundError{Err: err})
	}
	return err == nil
}

// explainNoMemory adds the usual cause of ENOMEM to the text of an error. Badger does not wrap its errors, so only the
// text shows the errno.
func explainNoMemory(text string) string {
	if strings.Contains(text, syscall.ENOMEM.Error()) {
		return text + "; the process has probably reached its limit of memory mappings, so raise the sysctl vm.max_map_count"
	}
	return text
}
