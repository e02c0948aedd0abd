# Runs in the guest as root. Returns the root file system's free space to the host, and has it
# discard blocks from now on as soon as they are freed, unless fstab says nodiscard.
case $(findmnt -n -o OPTIONS /),$(findmnt -n --fstab -o OPTIONS /) in
*discard*) ;;
*) mount -o remount,discard / ;;
esac
fstrim /
