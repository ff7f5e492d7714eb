package httpclient

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/locuskv/locus/client"
)

// refusal is a response whose status is not 200. It has no code if it is not from a node.
type refusal struct {
	status        int
	Code, Message string
}

func (r *refusal) Error() string {
	return fmt.Sprintf("HTTP status %d %s: %s", r.status, r.Code, r.Message)
}

// Is matches client.ErrPermission if a permission or the credentials are missing, as the Go client's errors do.
func (r *refusal) Is(target error) bool {
	denied := r.status == http.StatusUnauthorized || r.status == http.StatusForbidden
	return target == client.ErrPermission && denied
}

// answer is the result of one attempt. Without a complete response, it has only err.
type answer struct {
	status     int
	code, body string
	err        error
}

func answerOf(status int, body []byte) answer {
	if status == http.StatusOK {
		return answer{status: status, body: string(body)}
	}
	r := &refusal{status: status}
	if json.Unmarshal(body, r) != nil {
		r.Message = fmt.Sprintf("%.100q", body)
	}
	return answer{status, r.Code, string(body), r}
}

func (a answer) decode(out any) error {
	if a.err != nil {
		return a.err
	}
	return json.Unmarshal([]byte(a.body), out)
}

// temporary says whether the request is to be repeated. The status is 0 if there was no complete response, and a proxy
// answers 502 for a node that is down.
func (a answer) temporary() bool {
	return slices.Contains([]int{0, 408, 429, 500, 502, 503, 504}, a.status) || a.code == "conflict"
}

// kept says whether the nodes keep the answer under the idempotency key, so that it is the outcome of all copies. The
// other errors that they keep cannot occur on lists.
func (a answer) kept() bool {
	return a.err == nil || a.code == "stale_read" || a.code == "function_failed"
}

// uncertain says whether the write may have taken effect despite the error. After result_not_kept, the write has taken
// effect, but what it has read is unknown.
func (a answer) uncertain() bool {
	return slices.Contains([]string{"", "outcome_unknown", "internal", "request_id_expired", "result_not_kept"}, a.code)
}
