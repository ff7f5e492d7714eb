import { readFileSync, statfsSync } from "node:fs";

const bootIDPath = "/proc/sys/kernel/random/boot_id";
const procFileSystem = 0x9fa0;

/** Returns the kernel's boot ID, or "". An ID that a container's runtime has mounted over it does not count. */
function bootID(): string {
  try {
    return statfsSync(bootIDPath).type === procFileSystem ? readFileSync(bootIDPath, "latin1").trim() : "";
  } catch {
    return ""; // Only Linux has the file.
  }
}

let frame: Buffer | undefined;

/**
 * @internal Returns the frame with which this machine's clock vouches for a node's lease (internal/protocol/callframe).
 * The next call overwrites it.
 */
export function clockFrame(): Buffer {
  if (!frame) {
    const id = bootID();
    frame = Buffer.alloc(22 + id.length);
    frame.writeUInt32BE(0xffffffff, 0);
    frame.writeUInt32BE(8 + id.length, 10);
    frame.write(id, 22, "latin1");
  }
  frame.writeBigUInt64BE(process.hrtime.bigint(), 14);
  return frame;
}
