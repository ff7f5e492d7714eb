// Package style has the test that keeps one thought in a line of Go. It refuses two forms, in every file that is not
// generated, whatever its module or build constraints:
//
//   - An if or switch statement whose condition reads nothing that its initial statement assigns, such as
//     "if n, err = read(); closed {". A reader takes the condition for a check of the assignment.
//   - An assignment or declaration of three or more values, such as "a, b, c = f(), 0, nil", unless it only exchanges
//     the values of its targets. A reader has to count to find which value belongs to which name.
//
// Neither vet nor staticcheck has such a check, and go-critic's initClause accepts every assignment.
package style
