// Weir's settings of a stream or consumer, and where each comes from.

import { card, facts, h, patch } from "../dom.js";

/** @import {EffectiveSetting} from "../api.js" */

/** A card that is hidden while there are no settings. */
export function effectiveSettings() {
  const list = h("div");
  const element = card("Weir settings", list);
  element.hidden = true;
  /** @param {EffectiveSetting[]} settings */
  function update(settings) {
    const rows = settings.map(({ key, value, policy }) => [key, `${value} (${policy ? `from policy ${policy}` : "own setting"})`]);
    patch(list, [facts(Object.fromEntries(rows))]);
    element.hidden = settings.length === 0;
  }
  return { element, update };
}
