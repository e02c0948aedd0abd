# Stores the input as git's default identity. It is included at the top of /etc/gitconfig, so every
# setting of the guest's own wins. The include is added only once, and never through a symbolic link.
set -e
umask 022
system=/etc/gitconfig ours=/etc/gitconfig.ccloudvm
cat > $ours.new
if [ ! -e $ours ] && [ ! -L $system ]; then
  [ ! -e $system ] || cp -p $system $ours.system
  { printf '[include]\n\tpath = gitconfig.ccloudvm\n'; [ ! -e $system ] || cat $system; } > $ours.system
  sync $ours.system
  mv $ours.system $system
fi
mv $ours.new $ours
