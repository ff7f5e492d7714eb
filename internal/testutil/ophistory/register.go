package ophistory

import (
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"
)

// RegisterModel is a register that begins without a value. A write of unknown outcome that never took effect can be
// placed at the end of the linearization, where no operation sees it. So the model need not decide whether it took
// effect.
var RegisterModel = porcupine.Model{
	Init: func() any { return Value{} },
	Step: func(state, input, output any) (bool, any) {
		return step(state.(Value), input.(Input), output.(Output))
	},
	DescribeOperation: func(input, output any) string { return Describe(input.(Input), output.(Output)) },
	DescribeState:     func(state any) string { return state.(Value).String() },
}

// step says whether a register with the value now may give this answer, and returns its new value.
func step(now Value, in Input, out Output) (bool, Value) {
	switch in.Kind {
	case Get:
		return out.Unknown || out.Value == now, now
	case Put:
		return true, in.New
	case Delete:
		return true, Value{}
	case CompareAndSwap:
		holds := now == in.Old
		switch {
		case out.Unknown && !holds:
			return true, now
		case out.Unknown:
			return true, in.New
		case out.Failed:
			return !holds && out.Value == now, now
		default:
			return holds, in.New
		}
	}
	return false, now
}

// Describe formats an operation as one line.
func Describe(in Input, out Output) string {
	what := fmt.Sprintf("%s(%s)", in.Kind, in.Key)
	switch in.Kind {
	case Put:
		what = fmt.Sprintf("put(%s, %s)", in.Key, in.New)
	case CompareAndSwap:
		what = fmt.Sprintf("cas(%s, %s -> %s)", in.Key, in.Old, in.New)
	}
	switch {
	case out.Unknown:
		return what + " -> unknown"
	case out.Failed || in.Kind == Get:
		return fmt.Sprintf("%s -> %s @%d", what, out.Value, out.Timestamp)
	default:
		return fmt.Sprintf("%s -> ok @%d", what, out.Timestamp)
	}
}

// LinearizabilityError reports that the history of one key is not linearizable, or could not be decided.
type LinearizabilityError struct {
	Key        string
	Operations int
	Result     porcupine.CheckResult
	// Steps is the number of steps that the search took.
	Steps int
	// Visualization is the file that shows the history; empty if there is none.
	Visualization string
}

func (e *LinearizabilityError) Error() string {
	text := fmt.Sprintf("history: %d operations on %q are not linearizable", e.Operations, e.Key)
	if e.Result == porcupine.Unknown {
		text = fmt.Sprintf("history: %d operations on %q could not be judged in %d steps", e.Operations, e.Key, e.Steps)
	}
	if e.Visualization != "" {
		text += fmt.Sprintf(" (picture: %s)", e.Visualization)
	}
	return text
}

// Bounds on the steps of a search. A step takes about 100 bytes of memory.
const (
	stepLimit = 2_000_000
	// pictureLimit is the bound for the visualization, which shows the whole history and how far the search came.
	pictureLimit = 100_000
)

// CheckRegisters checks the histories of all keys. Its verdict depends only on the histories, because the search is
// limited by steps and not by time. If a history is wrong, its visualization is written to the file picture, unless
// that is empty. The check is fast if no value is written to a key twice.
func CheckRegisters(ops []Operation, picture string) error {
	keys, byKey := split(ops)
	for _, key := range keys {
		if err := checkRegister(key, byKey[key], picture); err != nil {
			return err
		}
	}
	return nil
}

func checkRegister(key string, ops []Operation, picture string) error {
	result, steps := judge(ops, stepLimit)
	if result == porcupine.Ok {
		return nil
	}
	err := &LinearizabilityError{Key: key, Operations: len(ops), Result: result, Steps: steps}
	if picture != "" {
		model, history := plain(ops, &budget{left: pictureLimit})
		_, info := porcupine.CheckOperationsVerbose(model, history, 0)
		if porcupine.VisualizePath(RegisterModel, info, picture) == nil {
			err.Visualization = picture
		}
	}
	return err
}

// judge decides whether the history of one key is linearizable, and returns the number of steps that this took.
func judge(ops []Operation, limit int) (porcupine.CheckResult, int) {
	b := &budget{left: limit}
	if !unique(ops) {
		model, history := plain(ops, b)
		return b.verdict(model, history), limit - b.left
	}
	reduced, legal := reduce(ops)
	if !legal {
		return porcupine.Illegal, 0
	}
	model, history := searchModel(reduced, b)
	return b.verdict(model, history), limit - b.left
}

// plain returns RegisterModel with a budget, and the unreduced history.
func plain(ops []Operation, b *budget) (porcupine.Model, []porcupine.Operation) {
	history := make([]porcupine.Operation, 0, len(ops))
	for _, o := range ops {
		history = append(history, porcupine.Operation{
			ClientId: o.Client, Input: o.Input, Output: o.Output, Call: int64(o.Call), Return: int64(o.Return),
		})
	}
	model := RegisterModel
	model.Step = func(state, input, output any) (bool, any) {
		if !b.take() {
			return false, state
		}
		return RegisterModel.Step(state, input, output)
	}
	return model, history
}

// budget is the number of steps that a search may still take. When it is used up, the model refuses every step, so that
// porcupine ends.
type budget struct {
	left  int
	spent bool // a step was requested when none was left
}

func (b *budget) take() bool {
	if b.left == 0 {
		b.spent = true
		return false
	}
	b.left--
	return true
}

// verdict runs a search whose model takes its steps from b.
func (b *budget) verdict(model porcupine.Model, history []porcupine.Operation) porcupine.CheckResult {
	result := porcupine.CheckOperationsTimeout(model, history, 0)
	if b.spent {
		return porcupine.Unknown
	}
	return result
}

// split groups operations by key, and keeps their order.
func split(ops []Operation) (keys []string, byKey map[string][]Operation) {
	byKey = make(map[string][]Operation)
	for _, o := range ops {
		if byKey[o.Input.Key] == nil {
			keys = append(keys, o.Input.Key)
		}
		byKey[o.Input.Key] = append(byKey[o.Input.Key], o)
	}
	slices.Sort(keys)
	return keys, byKey
}

// ValueError reports an operation whose timestamp names two versions of its key.
type ValueError struct {
	Read   Operation
	Reason string
}

func (e *ValueError) Error() string {
	return fmt.Sprintf("history: %s: %s", Describe(e.Read.Input, e.Read.Output), e.Reason)
}

// CheckVersions checks that a timestamp names one version of a key: all operations that report it have written or found
// the same value, and at most one has written. The error is a *ValueError.
func CheckVersions(ops []Operation) error {
	type version struct {
		key       string
		timestamp uint64
	}
	values, written := make(map[version]Value), make(map[version]bool)
	for _, o := range ops {
		value := o.Output.Value
		if o.wrote() {
			value = o.Input.New
		} else if !value.Exists {
			continue
		}
		v := version{o.Input.Key, o.Output.Timestamp}
		if other, ok := values[v]; ok && (other != value || written[v] && o.wrote()) {
			return &ValueError{o, fmt.Sprintf("its timestamp also names another version, %s", other)}
		}
		values[v], written[v] = value, written[v] || o.wrote()
	}
	return nil
}
