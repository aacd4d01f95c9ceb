// The leader and the replicas of a stream or a consumer.

import { badge, inline, label } from "../dom.js";
import { count } from "../format.js";

/**
 * @import {Follower, Group} from "../api.js"
 * @import {Column} from "../table.js"
 */

/** @param {Follower} follower */
const isBehind = (follower) => follower.isOffline || !follower.isCurrent;

/**
 * Replicas that are offline or catching up; more than any count without a leader.
 * @param {?Group} group
 */
function trouble(group) {
  if (!group) return 0;
  return group.leader ? group.followers.filter(isBehind).length : Number.MAX_SAFE_INTEGER;
}

/** @param {Follower} follower */
export function followerState({ isOffline, isCurrent }) {
  if (isOffline) return badge("bad", "offline");
  return isCurrent ? badge("good", "current") : badge("warn", "catching up");
}

/** @param {?Group} group */
export function replicaSummary(group) {
  if (!group) return badge("plain", "standalone");
  if (!group.leader) return badge("bad", "no leader");
  const size = group.followers.length + 1;
  const lag = Math.max(0, ...group.followers.map((follower) => follower.lag));
  const behind = trouble(group);
  const cell = inline(badge(behind > 0 ? "warn" : "good", `${size - behind}/${size}`), lag > 0 && `lag ${count(lag)}`);
  cell.title = group.followers.map(({ name, isOffline, lag }) => `${name}: ${isOffline ? "offline" : `lag ${lag}`}`).join("\n");
  return cell;
}

/** @type {Column<{group: ?Group}>[]} */
export const REPLICA_COLUMNS = [
  { title: "Leader", text: (row) => row.group?.leader ?? "", cell: (row) => label(row.group?.leader ?? "–") },
  { title: "Replicas", isLeft: true, number: (row) => trouble(row.group), cell: (row) => replicaSummary(row.group) },
];
