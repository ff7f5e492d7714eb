// Package flights compares the answer of the flights job (examples/flights) with that of an independent program:
// check.py reads the CSV file itself and uses only Python's standard library.
//
//	python3 check.py FILE.csv[.gz]
//
// prints, per origin, the flights, the mean delay, the share delayed by more than 15 minutes and the 95th percentile by
// nearest rank, in the form of the job's answer.
//
// TestWindows compares window jobs over the flights with a plain loop in Go, and with queries. It takes 3,000 flights of the
// bundled sample, or all of a file:
//
//	go test -tags integration ./bench/flights -run TestWindows -v -timeout 0 -flights.file FILE.csv.gz -flights.records 0
package flights
