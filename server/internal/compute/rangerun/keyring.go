package rangerun

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// Secrets of the cluster in the system keyspace, which only nodes may read:
//
//	secret/run  RunKeys: the keys of continuation tokens, of which the last one makes new tokens. The node that needs
//	            them first creates the first one, on the condition that there is none. Keys are never changed.
//	            Package callctx derives the seeds of calls and the keys of cursors from the last one
const PrefixSecret = "secret/"

var (
	SecretSpan = keys.PrefixSpan(kvclient.SystemLayout.Encode([]byte(PrefixSecret)))
	RunKeysKey = kvclient.SystemLayout.Encode([]byte(PrefixSecret + "run"))
)

// CheckSecret refuses a span that contains secrets.
func CheckSecret(span keys.Span) error {
	if span.Overlaps(SecretSpan) {
		return api.ErrPermission
	}
	return nil
}

const (
	runKeyLen = 32
	// reloadEvery is the shortest time between two reloads of the keys because of an unknown key id: any client may name
	// one.
	reloadEvery = time.Second
	loadTimeout = 10 * time.Second
)

// Keyring caches the keys of continuation tokens.
type Keyring struct {
	system *kvclient.Client
	clock  *hlc.Clock
	log    *slog.Logger
	wanted chan struct{} // of capacity 1: the current key was requested and is not known
	ready  chan struct{} // closed once a key is known

	loading machine.Mutex // serialises loads; taken before mu

	mu struct {
		sync.Mutex
		keys   []gateway.Key // the last one is current
		loaded time.Time
	}
}

var _ gateway.Keyring = (*Keyring)(nil)

func NewKeyring(s *kvclient.Client, clock *hlc.Clock, log *slog.Logger) *Keyring {
	return &Keyring{system: s, clock: clock, log: log, wanted: make(chan struct{}, 1), ready: make(chan struct{})}
}

// Run loads the keys at once, and again whenever the current key is requested and unknown, until ctx ends.
func (k *Keyring) Run(ctx context.Context) {
	for {
		if err := k.load(ctx, reloadEvery); err != nil && ctx.Err() == nil {
			// The next run of a function requests the key again.
			k.log.Warn("the keys of continuation tokens can't be read", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-k.wanted:
		}
	}
}

// Current returns the key for new tokens; false if it is still unknown when ctx ends.
func (k *Keyring) Current(ctx context.Context) (gateway.Key, bool) {
	if key, ok := k.current(); ok {
		return key, true
	}
	mailbox.Signal(k.wanted)
	select {
	case <-k.ready:
	case <-ctx.Done():
	}
	return k.current()
}

// Secret implements callctx.Call.Secret with the current key. It must not wait, because a sequencer can call it.
func (k *Keyring) Secret() ([]byte, error) {
	key, ok := k.current()
	if !ok {
		mailbox.Signal(k.wanted)
		return nil, &api.RetryError{Reason: "the node has not read the cluster's secret yet"}
	}
	return key.Secret, nil
}

func (k *Keyring) current() (gateway.Key, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := len(k.mu.keys); n > 0 {
		return k.mu.keys[n-1], true
	}
	return gateway.Key{}, false
}

// Find returns the key with an id. If the id is unknown here, the keys are read again.
func (k *Keyring) Find(ctx context.Context, id uint64) (gateway.Key, bool, error) {
	if key, ok := k.known(id); ok {
		return key, true, nil
	}
	if err := k.load(ctx, reloadEvery); err != nil {
		return gateway.Key{}, false, err
	}
	key, ok := k.known(id)
	return key, ok, nil
}

func (k *Keyring) known(id uint64) (gateway.Key, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.IndexFunc(k.mu.keys, func(key gateway.Key) bool { return key.ID == id })
	if i < 0 {
		return gateway.Key{}, false
	}
	return k.mu.keys[i], true
}

// load reads the keys, unless they were read less than age ago, and creates the first one if there is none.
func (k *Keyring) load(ctx context.Context, age time.Duration) error {
	k.loading.Lock()
	defer k.loading.Unlock()
	k.mu.Lock()
	fresh := len(k.mu.keys) > 0 && time.Since(k.mu.loaded) < age
	k.mu.Unlock()
	if fresh {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	list, err := k.read(ctx)
	if err == nil && len(list) == 0 {
		if err = k.Create(ctx); err == nil {
			list, err = k.read(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("server: keys of continuation tokens: %w", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.mu.keys) == 0 {
		close(k.ready)
	}
	k.mu.keys, k.mu.loaded = list, time.Now()
	return nil
}

// read returns the keys in the system keyspace; none before the first one was created.
func (k *Keyring) read(ctx context.Context) ([]gateway.Key, error) {
	records, err := k.system.Scan(ctx, keys.KeySpan(RunKeysKey))
	if err != nil || len(records) == 0 {
		return nil, err
	}
	m := new(locuspb.RunKeys)
	if err := proto.Unmarshal(records[0].Value, m); err != nil {
		return nil, err
	}
	var list []gateway.Key
	for _, key := range m.Keys {
		if len(key.Secret) != runKeyLen {
			return nil, fmt.Errorf("key %016x has %d bytes, not %d", key.Id, len(key.Secret), runKeyLen)
		}
		list = append(list, gateway.Key{ID: key.Id, Secret: bytes.Clone(key.Secret)})
	}
	if len(list) == 0 {
		return nil, errors.New("the record has no key")
	}
	return list, nil
}

// Create creates the first key. If another node has done so, that is no error.
func (k *Keyring) Create(ctx context.Context) error {
	random := make([]byte, 8+runKeyLen)
	if _, err := rand.Read(random); err != nil {
		return err
	}
	value, err := proto.Marshal(&locuspb.RunKeys{Keys: []*locuspb.RunKey{{
		Id: binary.BigEndian.Uint64(random), Secret: random[8:], Created: uint64(k.clock.Now()),
	}}})
	if err != nil {
		return err
	}
	_, err = k.system.Write(ctx, RunKeysKey, &locuspb.WriteRequest{
		Mutations:  []*locuspb.Mutation{{Key: RunKeysKey, Value: value}},
		Conditions: []*locuspb.Condition{{Key: RunKeysKey, Kind: locuspb.Condition_ABSENT}},
	})
	if errors.As(err, new(*api.ConditionError)) {
		return nil
	}
	return err
}
