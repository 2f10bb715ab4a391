// SPDX-License-Identifier: Apache-2.0
// Describes elements as values, and makes the document match them. Strings only ever become text nodes.

/** @typedef {Record<string, unknown>} Attributes */
/** @typedef {{tag: string, attributes: Attributes, children: (Tree | string)[]}} Tree */
/** @typedef {Tree | string | number | boolean | undefined | ArrayLike<unknown>} Content */

const SVG_TAGS = new Set(["svg", "path"]);
/** @type {WeakMap<Node, Tree>} */
const drawn = new WeakMap();

/**
 * Absent content keeps its place, so that the elements after it keep their focus when it appears.
 * @param {Content[]} content
 */
function flatten(content) {
    return content.flat(8).map((item) => {
        if (typeof item === "object") return /** @type {Tree} */ (item);
        return item === undefined || typeof item === "boolean" ? "" : String(item);
    });
}

/**
 * @param {string} selector a tag with classes, such as `p.hint`
 * @param {Attributes} attributes an element whose `key` changes is made anew
 * @param {Content[]} content
 * @returns {Tree}
 */
export function h(selector, attributes = {}, ...content) {
    const [tag, ...classes] = selector.split(".");
    const names = [...classes, attributes.class].flat().filter(Boolean).join(" ");
    return { tag, attributes: { ...attributes, class: names || undefined }, children: flatten(content) };
}

/**
 * @param {HTMLElement} element
 * @param {string} name
 * @param {unknown} value
 */
function setAttribute(element, name, value) {
    if (name === "key") return;
    if (name === "style") {
        // The content security policy forbids the attribute.
        element.style.cssText = String(value ?? "");
    } else if (name === "value" && element instanceof HTMLOptionElement) {
        // Without the attribute, an option with an empty value would report its text.
        element.setAttribute(name, String(value));
    } else if (name.startsWith("on") || ["value", "checked", "selected"].includes(name)) {
        if (Reflect.get(element, name) !== value) Reflect.set(element, name, value ?? "");
    } else if (value === undefined || value === false) {
        element.removeAttribute(name);
    } else {
        element.setAttribute(name, value === true ? "" : String(value));
    }
}

/**
 * Returns the node with its changes, or a new one to take its place.
 * @param {ChildNode | undefined} node
 * @param {Tree | string} tree
 * @returns {ChildNode}
 */
function patch(node, tree) {
    if (typeof tree === "string") {
        if (!(node instanceof Text)) return new Text(tree);
        if (node.data !== tree) node.data = tree;
        return node;
    }
    const last = node && drawn.get(node);
    const old = last?.tag === tree.tag && last.attributes.key === tree.attributes.key ? last.attributes : undefined;
    const space = SVG_TAGS.has(tree.tag) ? "http://www.w3.org/2000/svg" : "http://www.w3.org/1999/xhtml";
    const element = /** @type {HTMLElement} */ (old ? node : document.createElementNS(space, tree.tag));
    // Compared with the last tree, not the element: that leaves alone what the user has typed.
    for (const name in { ...old, ...tree.attributes }) {
        if (old?.[name] !== tree.attributes[name]) setAttribute(element, name, tree.attributes[name]);
    }
    draw(element, tree.children);
    drawn.set(element, tree);
    return element;
}

/**
 * @param {Element} parent
 * @param {Content} content
 */
export function draw(parent, content) {
    const nodes = [...parent.childNodes];
    const trees = flatten([content]);
    trees.forEach((tree, place) => {
        const node = patch(nodes[place], tree);
        if (!nodes[place]) parent.append(node);
        else if (node !== nodes[place]) nodes[place].replaceWith(node);
    });
    for (const node of nodes.slice(trees.length)) node.remove();
}
