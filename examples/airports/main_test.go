//go:build integration

package main

func Example() {
	main()
	// Output:
	// 225 cities were written. These are in New York State:
	// NY/Albany = {"state":"NY","city":"Albany","flights":267,"delay":10.430711610486892}
	// NY/Binghamton = {"state":"NY","city":"Binghamton","flights":10,"delay":19.3}
	// NY/Buffalo = {"state":"NY","city":"Buffalo","flights":344,"delay":6.520348837209302}
	// NY/Elmira = {"state":"NY","city":"Elmira","flights":23,"delay":8.08695652173913}
	// NY/Islip = {"state":"NY","city":"Islip","flights":193,"delay":7.435233160621761}
	// NY/Ithaca = {"state":"NY","city":"Ithaca","flights":28,"delay":4.178571428571429}
	// NY/New York = {"state":"NY","city":"New York","flights":3019,"delay":9.302086783703214}
	// NY/Newburgh = {"state":"NY","city":"Newburgh","flights":20,"delay":12.55}
	// NY/Rochester = {"state":"NY","city":"Rochester","flights":303,"delay":9.409240924092408}
	// NY/Syracuse = {"state":"NY","city":"Syracuse","flights":218,"delay":8.871559633027523}
	// NY/White Plains = {"state":"NY","city":"White Plains","flights":112,"delay":14.116071428571429}
}
