package main

func Example() {
	main()
	// Output:
	// 14 visits of 4 visitors; lines not in the Common Log Format: 1
	// 192.0.2.1: sessions 3, visits 7, seconds 3150
	// 192.0.2.2: sessions 2, visits 3, seconds 1799
	// 192.0.2.10: sessions 1, visits 2, seconds 300
	// 2001:db8::7: sessions 1, visits 2, seconds 900
}
