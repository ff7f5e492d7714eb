package kvcmd

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func TestStalenessInSeconds(t *testing.T) {
	_, err := (&consistencyFlag{text: "stale=2"}).parse()
	require.NoError(t, err)
}

func TestTxnFormsOfInput(t *testing.T) {
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("put Ké 1\r\ndelete b\r\n")
	require.NoError(t, err)
	for name, text := range map[string]string{
		"no last end":      "put Ké 1\ndelete b",
		"CRLF":             "put Ké 1\r\ndelete b\r\n",
		"CR":               "put Ké 1\rdelete b\r",
		"byte order marks": "\ufeffput Ké 1\n\ufeffdelete b\n",
		"UTF-16":           utf16,
		"comments":         "#!/usr/bin/env locus txn\n\n \t\n\tput\tKé  1 # it's one\n  # delete c\ndelete b\n\n",
		"quotes":           "put 'K'\"é\" --ttl='1h' 1\ndelete \"b\"\n",
		"letter case":      "PUT Ké 1\nLocus Delete b\n",
	} {
		writes, err := parseTxn(&cli.Env{Keyspace: "default"}, []byte(text))
		require.NoError(t, err, name)
		got := ""
		for _, w := range writes {
			got += fmt.Sprintf("%s=%s,%t ", w.key, w.value, w.delete)
		}
		require.Equal(t, "Ké=1,false b=,true ", got, name)
	}
}
