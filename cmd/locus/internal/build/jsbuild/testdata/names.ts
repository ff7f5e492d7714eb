// A test expects the error in line 10.

interface Person {
  name: { first: string };
}

export function firstName(people: Person[]): string[] {
  return people
    .filter((person) => person !== null)
    .map((person) => person.name.first);
}
