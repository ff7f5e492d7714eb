//go:build integration

package main

func Example() {
	main()
	// Output:
	// 192.0.2.1: 7 visits in [{"start":1740992400,"end":1740995400,"count":4},{"start":1741010400,"end":1741010550,"count":2},{"start":1741076100,"end":1741076100,"count":1}]
	// 192.0.2.2: 3 visits in [{"start":1740992710,"end":1740994509,"count":2},{"start":1740996309,"end":1740996309,"count":1}]
	// 192.0.2.10: 2 visits in [{"start":1740994800,"end":1740995100,"count":2}]
	// 2001:db8::7: 2 visits in [{"start":1741046100,"end":1741047000,"count":2}]
}
