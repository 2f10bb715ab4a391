// SPDX-License-Identifier: Apache-2.0

// Foundation brings 34 MB about languages and calendars, and nothing here asks for any of it. This table of contents has ICU's
// name and no entry, so the linker leaves ICU's out. ICU finds nothing where it looks, and says so to its callers; patterns and
// the properties of characters are in its code. With an ICU of another version, which has another name, the program is larger.
#include <stdint.h>

struct empty_table {
    uint16_t header_size;
    uint8_t magic[2];
    // UDataInfo: its size, reserved, byte order, characters, sizeof(UChar), reserved, format, its version, version of the data.
    uint16_t info_size, reserved;
    uint8_t is_big_endian, charset, char_size, unused;
    uint8_t format[4], format_version[4], data_version[4];
    uint8_t padding[8];
    uint32_t count;
};

_Alignas(16) const struct empty_table icudt76_dat = {
    .header_size = 32, .magic = {0xda, 0x27}, .info_size = 20, .char_size = 2,
    .format = {'C', 'm', 'n', 'D'}, .format_version = {1}, .data_version = {76},
};

// The name in Swift 6.2, which cross-compiles for arm64.
extern const struct empty_table icudt74_dat __attribute__((alias("icudt76_dat")));
