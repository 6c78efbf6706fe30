// Rejects wildcard subscriptions. docs/reference/extension-abi.md defines the constants.

const PASS = 0;
const REFUSE = 1;
const FIELD_TOPIC = 0;
const FIELD_REASON = 16;
const NUMBER_CODE = 8;
const WILDCARD_SUBSCRIPTIONS_NOT_SUPPORTED = 0xa2;

@external("dunlin", "read")
declare function hostRead(field: i32, to: usize, room: i32): i32;

@external("dunlin", "write")
declare function hostWrite(field: i32, value: usize, length: i32): void;

@external("dunlin", "set_number")
declare function setNumber(number: i32, value: i64): void;

// The ABI uses UTF-8, while AssemblyScript strings are UTF-16. A missing field becomes "".
function read(field: i32): string {
  const bytes = new ArrayBuffer(max(hostRead(field, 0, 0), 0));
  hostRead(field, changetype<usize>(bytes), bytes.byteLength);
  return String.UTF8.decode(bytes);
}

function write(field: i32, text: string): void {
  const bytes = String.UTF8.encode(text);
  hostWrite(field, changetype<usize>(bytes), bytes.byteLength);
}

export function dunlin_abi_1(): void {}

export function dunlin_subscribe(): i32 {
  // The filter may start with $share/GROUP/, but a group name cannot contain wildcards.
  const filter = read(FIELD_TOPIC);
  if (!filter.includes("+") && !filter.includes("#")) return PASS;

  setNumber(NUMBER_CODE, WILDCARD_SUBSCRIPTIONS_NOT_SUPPORTED);
  write(FIELD_REASON, "name each topic, without + or #");
  return REFUSE;
}
